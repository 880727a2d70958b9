"""Translation of specs into the body of the engine's create request."""

from __future__ import annotations

import base64
from typing import Any

import pytest

from swarm_agent.model.network import predefined
from swarm_agent.model.network.rows import attachment_configs
from swarm_agent.model.objects import Endpoint, Network, NetworkAttachment, Task
from swarm_agent.model.specs import (
    AppArmorOpts,
    BindOptions,
    ContainerSpec,
    CredentialSpec,
    DiscreteGenericResource,
    DNSConfig,
    Driver,
    EndpointSpec,
    GenericResource,
    HealthConfig,
    Limits,
    Mount,
    NamedGenericResource,
    NetworkAttachmentConfig,
    NetworkSpec,
    PortConfig,
    Privileges,
    ResourceRequirements,
    Resources,
    SeccompOpts,
    SELinuxContext,
    TaskSpec,
    Ulimit,
    VolumeOptions,
)
from swarm_agent.worker.container_config import attaches, endpoint, plan


def a_task(spec: ContainerSpec | None = None, **changes: Any) -> Task:
    template = TaskSpec(container_spec=spec or ContainerSpec(image="redis"), **changes.pop("template", {}))
    return Task(
        id="t1", service_id="s1", service_name="web", slot=2, node_id="n1", spec=template, **changes
    )  # fmt: skip


def made(task: Task, api: tuple[int, int] = (1, 41), **more: Any) -> dict[str, Any]:
    assert task.spec.container_spec is not None
    return plan(task, task.spec.container_spec, api_version=api, **{"networks": {}, **more})[0]


def test_a_minimal_spec_keeps_the_defaults_of_image_and_engine() -> None:
    body = made(a_task())
    assert body == {
        "Image": "redis:latest",
        "Labels": {
            "com.docker.swarm.task": "",
            "com.docker.swarm.task.id": "t1",
            "com.docker.swarm.task.name": "web.2.t1",
            "com.docker.swarm.node.id": "n1",
            "com.docker.swarm.service.id": "s1",
            "com.docker.swarm.service.name": "web",
        },
        "HostConfig": {"RestartPolicy": {"Name": "no"}},
    }


@pytest.mark.parametrize(
    ("command", "args", "expected"),
    [
        (["a", "b"], [], {"Entrypoint": ["a", "b"]}),
        (["a"], ["c"], {"Entrypoint": ["a"], "Cmd": ["c"]}),
        ([], ["c", "d"], {"Cmd": ["c", "d"]}),
        ([], [], {}),
    ],
)
def test_command_replaces_the_entrypoint_and_args_the_command(
    command: list[str], args: list[str], expected: dict[str, Any]
) -> None:
    body = made(a_task(ContainerSpec(image="x", command=command, args=args)))
    assert {key: body[key] for key in ("Entrypoint", "Cmd") if key in body} == expected


def test_every_container_field_is_passed_to_the_engine() -> None:
    bind = Mount(type="bind", source="/s", target="/t", read_only=True, bind_options=BindOptions(propagation="rslave"))
    driver = Driver(name="local", options={"o": "x"})
    volume = Mount(
        type="volume", source="v", target="/v", volume_options=VolumeOptions(no_copy=True, driver_config=driver)
    )
    spec = ContainerSpec(
        image="x",
        labels={"own": "1", "com.docker.swarm.task.id": "forged"},
        hostname="h",
        env=["A=1"],
        dir="/w",
        user="u",
        groups=["g"],
        init=False,
        stop_signal="SIGQUIT",
        tty=True,
        open_stdin=True,
        read_only=True,
        healthcheck=HealthConfig(test=["CMD", "true"], interval=5, retries=2),
        hosts=["1.2.3.4 name other", "", "5.6.7.8"],
        dns_config=DNSConfig(nameservers=["9.9.9.9"], search=["s"], options=["ndots:1"]),
        sysctls={"a.b": "1"},
        capability_add=["CAP_A"],
        capability_drop=["ALL"],
        ulimits=[Ulimit(name="nofile", soft=1, hard=2)],
        oom_score_adj=5,
        mounts=[bind, volume],
    )
    task = a_task(
        spec,
        template={
            "resources": ResourceRequirements(
                limits=Limits(nano_cpus=5, memory_bytes=600, pids=7), reservations=Resources(memory_bytes=300)
            ),
            "log_driver": Driver(name="json-file", options={"max-size": "1m"}),
        },
        generic_resources=[
            GenericResource(named_resource_spec=NamedGenericResource(kind="gpu", value="a")),
            GenericResource(named_resource_spec=NamedGenericResource(kind="gpu", value="b")),
            GenericResource(discrete_resource_spec=DiscreteGenericResource(kind="ssd", value=3)),
        ],
    )
    body = made(task, resolvers=["10.0.0.1"])
    host = body.pop("HostConfig")
    labels = body.pop("Labels")
    assert labels["own"] == "1" and labels["com.docker.swarm.task.id"] == "t1"
    assert body == {
        "Image": "x:latest",
        "Hostname": "h",
        "Env": ["A=1", "DOCKER_RESOURCE_GPU=a,b", "DOCKER_RESOURCE_SSD=3"],
        "WorkingDir": "/w",
        "User": "u",
        "Tty": True,
        "OpenStdin": True,
        "StopSignal": "SIGQUIT",
        "Healthcheck": {"Test": ["CMD", "true"], "Interval": 5, "Retries": 2},
    }
    assert host == {
        "NanoCpus": 5,
        "Memory": 600,
        "PidsLimit": 7,
        "Mounts": [
            {"Type": "bind", "Source": "/s", "Target": "/t", "ReadOnly": True,
             "BindOptions": {"Propagation": "rslave"}},
            {"Type": "volume", "Source": "v", "Target": "/v",
             "VolumeOptions": {"NoCopy": True, "DriverConfig": {"Name": "local", "Options": {"o": "x"}}}},
        ],
        "GroupAdd": ["g"],
        "ReadonlyRootfs": True,
        "Sysctls": {"a.b": "1"},
        "CapAdd": ["CAP_A"],
        "CapDrop": ["ALL"],
        "Ulimits": [{"Name": "nofile", "Soft": 1, "Hard": 2}],
        "OomScoreAdj": 5,
        "ExtraHosts": ["name:1.2.3.4", "other:1.2.3.4"],
        "Dns": ["10.0.0.1"],  # forwards to the spec's nameservers
        "DnsSearch": ["s"],
        "DnsOptions": ["ndots:1"],
        "Init": False,
        "LogConfig": {"Type": "json-file", "Config": {"max-size": "1m"}},
        "RestartPolicy": {"Name": "no"},
    }  # fmt: skip


@pytest.mark.parametrize(
    ("own", "default", "wanted"),
    [
        (None, None, None),
        (None, Driver("syslog"), {"Type": "syslog", "Config": {}}),
        (Driver("local"), Driver("syslog"), {"Type": "local", "Config": {}}),
        (Driver("", {"max-size": "1m"}), None, {"Type": "", "Config": {"max-size": "1m"}}),  # for the default driver
        (Driver(), Driver("syslog"), None),  # overrides the cluster's default with the engine's
    ],
)
def test_the_log_driver_comes_from_the_task_the_cluster_or_the_engine(
    own: Driver | None, default: Driver | None, wanted: dict[str, Any] | None
) -> None:
    assert made(a_task(template={"log_driver": own}, log_driver=default))["HostConfig"].get("LogConfig") == wanted


def test_service_labels_set_options_that_the_spec_has_no_field_for() -> None:
    labels = {
        "swarm.task.devices": "/dev/fuse,/dev/kvm:/dev/kvm:rw",
        "swarm.task.privileged": "true",
        "swarm.task.shm_size": "128m",
        "swarm.task.runtime": "nvidia",
        "swarm.task.gpus": "2",
    }
    host = made(a_task(service_labels=labels))["HostConfig"]
    assert host == {
        "Devices": [
            {"PathOnHost": "/dev/fuse", "PathInContainer": "/dev/fuse", "CgroupPermissions": "rwm"},
            {"PathOnHost": "/dev/kvm", "PathInContainer": "/dev/kvm", "CgroupPermissions": "rw"},
        ],
        "Privileged": True,
        "ShmSize": 128 << 20,
        "Runtime": "nvidia",
        "DeviceRequests": [{"Driver": "", "Count": 2, "DeviceIDs": [], "Capabilities": [["gpu"]]}],
        "RestartPolicy": {"Name": "no"},
    }
    only = made(a_task(service_labels={"swarm.task.gpus": "device=0,1"}))["HostConfig"]
    assert only["DeviceRequests"][0] == {
        "Driver": "", "Count": 0, "DeviceIDs": ["0", "1"], "Capabilities": [["gpu"]]
    }  # fmt: skip


@pytest.mark.parametrize(
    ("requirements", "expected"),
    [
        (ResourceRequirements(limits=Limits(memory_bytes=100), swap_bytes=50), {"Memory": 100, "MemorySwap": 150}),
        (ResourceRequirements(limits=Limits(memory_bytes=100), swap_bytes=-1), {"Memory": 100, "MemorySwap": -1}),
        (ResourceRequirements(memory_swappiness=0), {"MemorySwappiness": 0}),
    ],
)
def test_swap(requirements: ResourceRequirements, expected: dict[str, int]) -> None:
    host = made(a_task(template={"resources": requirements}))["HostConfig"]
    assert host == {**expected, "RestartPolicy": {"Name": "no"}}


def test_privileges_become_security_options() -> None:
    privileges = Privileges(
        selinux_context=SELinuxContext(user="u", type="t"),
        seccomp=SeccompOpts(mode="custom", profile=base64.b64encode(b'{"a":1}').decode()),
        app_armor=AppArmorOpts(mode="disabled"),
        no_new_privileges=True,
    )
    host = made(a_task(ContainerSpec(image="x", privileges=privileges)))["HostConfig"]
    assert host["SecurityOpt"] == [
        "label=user:u", "label=type:t", "no-new-privileges=true", "apparmor=unconfined", 'seccomp={"a":1}',
    ]  # fmt: skip


def test_only_host_mode_ports_are_bound() -> None:
    ports = [
        PortConfig(protocol="tcp", target_port=80, published_port=8080, publish_mode="host"),
        PortConfig(protocol="udp", target_port=53, publish_mode="host"),
        PortConfig(protocol="tcp", target_port=90, published_port=9090, publish_mode="ingress"),
    ]
    body = made(a_task(endpoint=Endpoint(spec=EndpointSpec(ports=ports), ports=ports)))
    assert body["ExposedPorts"] == {"80/tcp": {}, "53/udp": {}}
    assert body["HostConfig"]["PortBindings"] == {"80/tcp": [{"HostPort": "8080"}], "53/udp": [{"HostPort": ""}]}


def settings(*addresses: str, options: dict[str, str] | None = None) -> dict[str, Any]:
    task = a_task(template={"networks": [NetworkAttachmentConfig("n", driver_opts=options or {})]})
    return endpoint(task, NetworkAttachment(network=Network(id="n"), addresses=list(addresses)))


NETWORKS = {"one": settings("10.0.1.3/24"), "in": settings("10.0.0.4/24")}


def test_old_engines_take_one_network_at_create_and_the_others_after() -> None:
    body, later = plan(
        a_task(), ContainerSpec(image="x"), api_version=(1, 43), networks=NETWORKS, resolvers=["10.0.1.1"]
    )
    assert body["HostConfig"]["NetworkMode"] == "one"
    assert body["HostConfig"]["Dns"] == ["10.0.1.1"]
    assert body["MacAddress"] == "02:42:0a:00:01:03"
    assert body["NetworkingConfig"] == {"EndpointsConfig": {"one": {"IPAMConfig": {"IPv4Address": "10.0.1.3"}}}}
    assert later == {"in": {"IPAMConfig": {"IPv4Address": "10.0.0.4"}}}


def test_an_invalid_dns_server_is_passed_on_for_the_engine_to_reject() -> None:
    spec = ContainerSpec(image="x", dns_config=DNSConfig(nameservers=["odd"]))
    body, _ = plan(a_task(), spec, api_version=(1, 44), networks=NETWORKS, resolvers=["10.0.1.1"])
    assert body["HostConfig"]["Dns"] == ["odd"]


def test_new_engines_take_all_networks_with_their_macs() -> None:
    body, later = plan(a_task(), ContainerSpec(image="x"), api_version=(1, 44), networks=NETWORKS)
    assert "MacAddress" not in body
    assert body["NetworkingConfig"]["EndpointsConfig"] == {
        "one": {"IPAMConfig": {"IPv4Address": "10.0.1.3"}, "MacAddress": "02:42:0a:00:01:03"},
        "in": {"IPAMConfig": {"IPv4Address": "10.0.0.4"}, "MacAddress": "02:42:0a:00:00:04"},
    }
    assert later == {}


def test_the_engines_own_networks_are_used_by_name() -> None:
    macvlan = Network(id="m", spec=NetworkSpec(name="lan", driver_configuration=Driver(name="macvlan")))
    for network in (*predefined.NETWORKS.values(), macvlan):
        task = a_task(networks_attachments=[NetworkAttachment(network=network)])
        assert not attaches(task)
        body = made(task, networks={network.spec.name: settings()})
        assert body["HostConfig"]["NetworkMode"] == network.spec.name
        assert "NetworkingConfig" not in body and "MacAddress" not in body
    assert attaches(a_task(networks_attachments=[NetworkAttachment(network=Network(id="o"))]))


def test_options_for_a_networks_driver_are_handed_to_the_engine() -> None:
    options = {"com.docker.network.endpoint.sysctls": "net.ipv4.conf.IFNAME.forwarding=1"}
    given = {"one": settings("10.0.1.3/24", options=options), "lan": settings(options={"a": "b"})}
    old, later = plan(a_task(), ContainerSpec(image="x"), api_version=(1, 41), networks=given)
    new = made(a_task(), (1, 44), networks=given)
    endpoints = new["NetworkingConfig"]["EndpointsConfig"]
    assert endpoints["one"]["DriverOpts"] == options and endpoints["lan"] == {"DriverOpts": {"a": "b"}}
    assert old["NetworkingConfig"]["EndpointsConfig"]["one"]["DriverOpts"] == options
    assert later == {"lan": {"DriverOpts": {"a": "b"}}}


def test_attachment_configs_match_a_network_by_id_or_name() -> None:
    by_name, by_id = NetworkAttachmentConfig("front", aliases=["a"]), NetworkAttachmentConfig("n1")
    task = a_task(template={"networks": [by_name, NetworkAttachmentConfig("other"), by_id]})
    assert attachment_configs(task, Network(id="n1", spec=NetworkSpec(name="front"))) == [by_name, by_id]


def test_the_mac_follows_from_the_address() -> None:
    assert settings("10.0.1.3/24") == {"IPAMConfig": {"IPv4Address": "10.0.1.3"}, "MacAddress": "02:42:0a:00:01:03"}
    assert settings() == {}
    assert settings("10.0.1.3/24", "fd00:1::3/64") == {
        "IPAMConfig": {"IPv4Address": "10.0.1.3", "IPv6Address": "fd00:1::3"},
        "MacAddress": "02:42:0a:00:01:03",
    }


def test_a_bind_mount_can_be_read_only() -> None:
    file = Mount(type="bind", source="/run/x/0", target="/run/secrets/a", read_only=True)
    host = made(a_task(ContainerSpec(image="x", mounts=[file])))["HostConfig"]
    assert host["Mounts"] == [{"Type": "bind", "Source": "/run/x/0", "Target": "/run/secrets/a", "ReadOnly": True}]


@pytest.mark.parametrize(("grace", "seconds"), [(None, 10), (0, 0), (1, 1), (1_500_000_000, 2)])
def test_stop_grace_in_whole_seconds(grace: int | None, seconds: int) -> None:
    assert ContainerSpec(stop_grace_period=grace).stop_grace_seconds == seconds


@pytest.mark.parametrize(
    ("credential", "option"),
    [
        (CredentialSpec(config="c1"), "credentialspec=config://c1"),
        (CredentialSpec(file="f.json"), "credentialspec=file://f.json"),
        (CredentialSpec(registry="r"), "credentialspec=registry://r"),
    ],
)
def test_credential_specs_are_passed_to_the_engine(credential: CredentialSpec, option: str) -> None:
    host = made(a_task(ContainerSpec(image="x", privileges=Privileges(credential_spec=credential))))["HostConfig"]
    assert host["SecurityOpt"] == [option]


@pytest.mark.parametrize(("labels", "seconds"), [({"swarm.task.compose": "true"}, 40), ({}, None)])
def test_docker_stop_gives_a_compose_task_its_grace_period(labels, seconds):
    task = a_task(ContainerSpec(image="redis", stop_grace_period=40 * 10**9), service_labels=labels)
    assert made(task).get("StopTimeout") == seconds
