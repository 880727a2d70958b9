"""A plan takes no port, volume or network name from something outside the cluster."""

import asyncio
import os
import socket
import subprocess
from dataclasses import replace

import msgspec
import pytest

from swarm_agent.api.keyed.surveys import redact_survey
from swarm_agent.api.surveys import SurveyQuestion
from swarm_agent.model.host import survey as agent
from swarm_agent.rpc.engine_streams import ask_engines
from swarm_agent.system.listeners import find_listeners
from swarm_client.api.answers import parse_answer
from swarm_client.api.client import Client
from swarm_client.deploy.changes import CreateNetwork, DeclareService, Plan
from swarm_client.deploy.checks.hosts_in_use import check_hosts
from swarm_client.deploy.moving.checks import MOVE
from swarm_client.deploy.state import State
from swarm_client.resources.stack import NAMESPACE
from swarm_client.resources.survey import Container, HostSurvey, Listener, Mount, Network, Port, survey_hosts
from swarm_client.rules.findings import Finding
from tests.unit.api.kit import NODE_ID
from tests.unit.collection.test_deploy import command, project

__all__ = ["command", "project"]

HOST = HostSurvey("n1", "host1")
NODE = {"ID": "n1", "Description": {"Hostname": "host1"}, "Spec": {}}
WRITER = Container(name="old", state="running", has_run=True, mounts=(Mount("volume", "data1", is_writable=True),))
LOCAL = {"swarm.publish.addresses": "127.0.0.1"}


def make_spec(labels=None, mode="ingress", read_only=False):
    mount = {"Type": "volume", "Source": "data{{.Task.Slot}}", "ReadOnly": read_only}
    return {
        "Name": "shop_db",
        "Labels": {NAMESPACE: "shop", **(labels or {})},
        "EndpointSpec": {"Ports": [{"PublishedPort": 81, "TargetPort": 80, "PublishMode": mode}]},
        "TaskTemplate": {"ContainerSpec": {"Mounts": [mount]}},
    }


def check(host, spec=None, present=None, moves=False):
    services = [{"Spec": present}] if present else []
    state = State("shop", manager="n1", nodes=[NODE], all_services=services, survey=(host,))
    change = DeclareService("db", "shop_db", spec or make_spec(), None, {}, {})
    plan = Plan([CreateNetwork("shop_default", {}, {}, "compose.yaml:1"), change])
    plan.findings += [Finding(MOVE, "shop", "")] if moves else []
    return [f"{it.severity.value} {it.words}" for it in check_hosts(state, plan)]


@pytest.mark.parametrize(
    ("port", "spec", "present", "found"),
    [
        (Port(81), make_spec(), None, ["consent port:81"]),
        (Port(81, "udp"), make_spec(), None, []),
        (Port(81), make_spec(), make_spec(), []),
        (Port(81), make_spec(LOCAL), make_spec(), []),
        (Port(81), make_spec(), make_spec(LOCAL), ["consent port:81"]),
        (Port(81, address="127.0.0.1"), make_spec(), None, ["consent port:81"]),
        (Port(81, address="10.0.0.1"), make_spec(LOCAL), None, []),
        (Port(81), make_spec({"swarm.publish.nodes": "node.hostname==host2"}), None, []),
        (Port(81), make_spec(mode="host"), None, ["warning port:81"]),
        (Port(81), make_spec(), make_spec(mode="host"), ["consent port:81"]),
    ],
)
def test_a_port_needs_consent_where_the_stack_newly_takes_its_clients(port, spec, present, found):
    assert check(replace(HOST, listeners=(Listener(port),)), spec, present) == found
    assert check(replace(HOST, containers=(Container(ports=(port,)),)), spec, present) == found


@pytest.mark.parametrize(
    ("changes", "spec", "present", "found"),
    [
        ({}, make_spec(), None, ["consent writer:data1"]),
        ({}, make_spec(), make_spec(), []),
        ({}, make_spec(read_only=True), None, []),
        ({"state": "exited"}, make_spec(), None, []),
        ({"state": "exited", "starts_at_boot": True}, make_spec(), None, ["consent writer:data1"]),
        ({"copy_of": "shop_db"}, make_spec(), make_spec(), ["error copy:db"]),
        ({"copy_of": "shop_unchanged"}, make_spec(), make_spec(), ["warning copy:unchanged"]),
    ],
)
def test_a_writer_stops_a_new_volume_and_a_copy_stops_an_update(changes, spec, present, found):
    assert check(replace(HOST, containers=(replace(WRITER, **changes),)), spec, present) == found


def test_only_a_project_that_moves_is_left_out():
    containers = (replace(WRITER, project="shop", ports=(Port(81),)),)
    host = replace(HOST, containers=containers, networks=(Network("shop_default", project="shop"),))
    assert check(host, moves=True) == []
    assert check(host) == ["consent port:81", "consent writer:data1", "error network:shop_default"]


def test_a_network_of_another_host_than_the_manager_is_no_obstacle():
    assert check(HostSurvey("n2", networks=(Network("shop_default"),))) == []


def test_a_silent_host_matters_only_for_what_is_new():
    host = replace(HOST, error="the host is down")
    assert (check(host), check(host, present=make_spec())) == (["warning unseen-host:host1"], [])


def test_a_key_learns_the_conflicts_and_nothing_else():
    texts = dict.fromkeys(("id", "name", "project", "service", "image"), "private")
    mounts = [agent.ForeignMount("volume", name, "/private", True) for name in ("data1", "private")]
    whole = agent.HostSurvey(
        "n1",
        containers=[agent.ForeignContainer(**texts, mounts=mounts, ports=[agent.BoundPort(1, "private")])],
        listeners=[agent.ForeignListener(agent.BoundPort(81, "tcp"), "private")],
        networks=[agent.ForeignNetwork("shop_default", "private", "private", "private")],
    )
    shown = msgspec.to_builtins(redact_survey(whole, SurveyQuestion.parse("shop", {"volumes": "data1"})))
    assert "private" not in str(shown)
    found = check(parse_answer(HostSurvey, shown))
    assert found == ["consent port:81", "consent writer:data1", "error network:shop_default"]


async def test_a_survey_takes_any_number_of_ports_and_slots(swarm):
    swarm.node.engines[NODE_ID] = swarm.path
    volumes, ports = [f"shop_data{it}" for it in range(5000)], [f"{it}/udp" for it in range(10_000, 40_000)]
    [host] = await asyncio.to_thread(survey_hosts, Client(swarm.path), "shop", volumes, ports, ["bridge", "host"])
    assert (host.error, [it.name for it in host.networks]) == ("", ["bridge", "host"])


async def test_the_command_names_a_ports_program_and_takes_consent(swarm, project, command):
    swarm.node.engines[NODE_ID] = swarm.path
    with socket.create_server(("127.0.0.1", 0)) as server:
        number = server.getsockname()[1]
        holder = await asyncio.to_thread(subprocess.Popen, ["cat"], stdin=subprocess.PIPE, pass_fds=[server.fileno()])
    with holder:
        (project / "compose.yaml").write_text(f"services: {{web: {{image: web:1, ports: ['{number}:80']}}}}")
        code, output = await command("--dry-run")
        assert code == 1 and f"cat (pid {holder.pid})" in output, output
        assert (await command("--dry-run", f"--allow=port:{number}"))[0] == 0


@pytest.mark.parametrize(("external", "advice"), [("false", "network rm proxy"), ("true", "attachable proxy-cluster")])
async def test_the_command_refuses_the_name_of_a_bridge(swarm, project, command, external, advice):
    swarm.node.engines[NODE_ID] = swarm.path
    await swarm.call("POST", "/networks/create", {"Name": "proxy", "Driver": "bridge"})
    networks = f"networks: {{default: {{name: proxy, external: {external}}}}}"
    (project / "compose.yaml").write_text(f"services: {{web: {{image: web:1}}}}\n{networks}")
    code, output = await command("--dry-run")
    assert code == 1 and advice in output, output


def test_a_listener_is_found_with_its_address_and_process():
    with socket.create_server(("127.0.0.1", 0)) as server:
        number = server.getsockname()[1]
        found = find_listeners({f"{number}/tcp"})
    assert found[agent.BoundPort(number, "tcp", "127.0.0.1")].pid == os.getpid()


@pytest.mark.parametrize(("service", "found"), [("db", ["consent writer:/srv/db"]), ("backup", [])])
def test_the_same_service_of_a_project_with_another_name_is_a_writer_of_its_folder(service, found):
    spec = make_spec() | {"TaskTemplate": {"ContainerSpec": {"Mounts": [{"Type": "bind", "Source": "/srv/db"}]}}}
    other = replace(WRITER, project="old", service=service, mounts=(Mount("bind", "/srv/db", is_writable=True),))
    host = replace(HOST, containers=(other,))
    assert check(host, spec) == found and check(host, spec, present=spec) == []


@pytest.mark.parametrize(("status", "stops"), [("ready", True), ("down", False)])
def test_a_first_deployment_with_data_does_not_take_a_slow_host_for_an_empty_one(status, stops):
    state = State("shop", nodes=[NODE | {"Status": {"State": status}}], survey=(replace(HOST, error="slow"),))
    plan = Plan([DeclareService("db", "shop_db", make_spec(), None, {}, {})], volumes={"data1"})
    assert [(it.words, it.stops) for it in check_hosts(state, plan)] == [("unseen-host:host1", stops)]


async def test_a_first_deployment_with_data_stops_for_a_silent_host(upgraded, project, command, monkeypatch):
    monkeypatch.setattr("swarm_agent.api.surveys.ask_engines", ask_engines)
    (project / "compose.yaml").write_text("services: {web: {image: web:1, volumes: ['data:/d']}}\nvolumes: {data: {}}")
    code, output = await command("--dry-run")
    assert code == 1 and "--allow unseen-host:first" in output, output
    assert (await command("--dry-run", "--allow=unseen-host:first"))[0] == 0
