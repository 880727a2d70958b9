"""Which services of a Compose project get managed volumes, a fixed host, and the labels of routes and backups."""

import re
from dataclasses import replace

import pytest

from swarm_client.compose.nodes import ComposeError, Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.translation import translate_project
from swarm_client.deploy.data.storage import User, decide_storage, plan_adoptions

VOLUMES = {
    "data": None,
    "more": None,
    "slot": {"name": "part-{{.Task.Slot}}"},
    "node": {"name": "of-{{.Node.ID}}"},
    "outside": {"external": True},
    "nfs": {"driver_opts": {"type": "nfs", "o": "addr=192.0.2.1", "device": ":/x"}},
    "disk": {"driver_opts": {"type": "none", "o": "bind", "device": "/x"}},
}
SSD = {"placement": {"constraints": ["node.labels.disk==ssd"]}}


def using(*names, labels=None, **deploy):
    return {"volumes": [f"{name}:/m{at}" for at, name in enumerate(names)], "deploy": deploy, "labels": labels or {}}


def translated(services, findings=None, stack_file=False, **more):
    document = {"services": {name: {"image": "i", **it} for name, it in services.items()}, "volumes": VOLUMES, **more}
    request = Request([document], "/project", "s", {"KEY": "k"}, stack_file=stack_file)
    return translate_project(load_project(request, findings or Findings())).desired


def decided(owners, **services):
    found = translated(services)
    users = [
        User.from_service(name, f"s_{name}", found["services"][name], step) for name, step in found["steps"].items()
    ]
    return decide_storage(users, owners)


@pytest.mark.parametrize(
    ("services", "labels", "pinned"),
    [
        ({"a": using("data")}, {"a": "managed"}, ""),
        ({"a": using("data", **SSD)}, {"a": "managed"}, ""),
        ({"a": using("slot", replicas=3)}, {"a": "managed"}, ""),
        ({"a": using("slot", "data", replicas=3)}, {"a": "shared"}, ""),
        ({"a": using("data", replicas=3)}, {"a": "shared"}, ""),
        ({"a": using("data", mode="global")}, {}, ""),
        ({"a": using("data", mode="replicated-job")}, {"a": "managed"}, ""),
        ({"a": using("data", replicas=3, **SSD)}, {"a": "shared"}, ""),
        ({"a": using("data"), "b": using("data", replicas=2, **SSD)}, {"a": "managed", "b": "shared"}, ""),
        ({"a": {"volumes": ["outside:/certs:ro"], "deploy": {"replicas": 3, **SSD}}}, {}, ""),
        ({"a": using("node")}, {}, "a"),
        ({"a": using("nfs")}, {}, ""),
        ({"a": using("disk")}, {}, "a"),
        ({"a": using("data", "/srv")}, {"a": "managed"}, "a"),
        ({"a": using("outside")}, {"a": "managed"}, "a"),
        ({"a": using("outside", labels={"swarm.volumes": "managed"})}, {}, ""),
        ({"a": using("data", labels={"swarm.volumes": "local"}), "b": using("data")}, {}, "ab"),
        ({"a": using("data", replicas=2, labels={"swarm.volumes": "shared"})}, {}, ""),
        ({"a": using("data"), "b": using("data", mode="replicated-job")}, {"a": "managed", "b": "managed"}, ""),
        ({"a": using("data"), "b": using("data", replicas=2)}, {"a": "managed", "b": "shared"}, ""),
        (
            {"a": using("data"), "b": using("more", "/srv"), "c": using("data", "more")},
            dict.fromkeys("abc", "managed"),
            "abc",
        ),
        ({"a": using("data"), "b": using("more", "/srv")}, dict.fromkeys("ab", "managed"), "b"),
    ],
)
def test_the_default(services, labels, pinned):
    decision = decided({}, **services)
    assert (decision.labels, sorted(decision.pinned), decision.warnings) == (labels, list(pinned), [])


def on_host(name):
    return {"placement": {"constraints": [f"node.hostname=={name}"]}}


ONE_PER_HOST = {"placement": {"constraints": ["node.role==worker"], "max_replicas_per_node": 1}}


@pytest.mark.parametrize(
    ("services", "pinned", "asked", "reason"),
    [
        ({"a": using("data"), "b": using("data", mode="global")}, "a", "", "b may use another volume on each host"),
        ({"a": using("data", **SSD), "b": using("data", mode="global")}, "", "a", "b may use another volume"),
        ({"a": using("data", **on_host("one")), "b": using("data", **on_host("two"))}, "", "", "different hosts"),
        ({"a": using("data", replicas=2, **ONE_PER_HOST)}, "", "a", "do not fit on one host"),
    ],
)
def test_a_writer_whose_volume_cannot_be_managed_has_a_fixed_host_or_is_refused(services, pinned, asked, reason):
    decision = decided({}, **services)
    assert (decision.labels, sorted(decision.pinned)) == ({}, list(pinned)) and reason in decision.warnings[0].fact
    assert [finding.subject for finding in decision.warnings if finding.stops] == list(asked)


def deployed(service, constraints=(), nodes=("one",), name="a"):
    """A service that runs with the volume `data`."""
    found = translated({name: service})
    task = {"Placement": {"Constraints": list(constraints)}, "ContainerSpec": {"Mounts": [{"Source": "s_data"}]}}
    spec = {"Name": f"s_{name}", "Labels": {}, "TaskTemplate": task}
    user = User.from_service(name, f"s_{name}", found["services"][name], found["steps"][name], spec)
    return replace(user, nodes=frozenset(nodes))


@pytest.mark.parametrize(("nodes", "labels", "stops"), [(["one"], {"a": "shared"}, []), (["one", "two"], {}, [True])])
def test_replicas_that_already_have_a_volume_on_each_host_need_a_choice(nodes, labels, stops):
    decision = decide_storage([deployed(using("data", replicas=2, **SSD), nodes=nodes)], {})
    assert (decision.labels, [finding.stops for finding in decision.warnings]) == (labels, stops)


def test_replicas_on_a_fixed_host_become_managed_and_their_job_does_not_run_again():
    fixed = ["node.hostname==one"]
    users = [
        deployed(using("data", replicas=2), fixed),
        deployed(using("data", mode="replicated-job"), fixed, name="b"),
    ]
    for owners in ({}, {"s_data": "one"}):
        decision = decide_storage(users, owners)
        assert (decision.labels, list(decision.pinned)) == ({"a": "shared"}, ["b"])


def test_a_new_volume_begins_on_a_host_that_suits_all_its_services():
    [rule] = SSD["placement"]["constraints"]
    assert decided({}, a=using("data"), b=using("data", **SSD)).constraints == {"a": [rule]}
    other = deployed(using("data", **SSD), [rule], name="b")
    for present, taken in (([rule], {"a": [rule]}), ([], {})):
        assert decide_storage([deployed(using("data"), present), other], {"s_data": "one"}).constraints == taken


def test_a_service_that_is_scaled_later_follows_its_managed_volume():
    decision = decided({"s_data": "host2"}, a=using("data", replicas=3))
    assert (decision.labels, decision.pinned) == ({"a": "shared"}, {})


def test_a_fixed_host_is_the_owner_of_the_volume():
    assert decided({"s_data": "host2"}, a=using("data", "/srv")).pinned == {"a": "host2"}


@pytest.mark.parametrize(
    ("constraints", "source", "owners", "adopted"),
    [
        (["node.hostname == host2"], "s_data", {}, {"s_data": "host2"}),
        (["node.hostname==host2"], "s_data", {"s_data": ""}, {"s_data": "host2"}),
        (["node.hostname==host2"], "s_data", {"s_data": "host3"}, {}),
        (["node.hostname==host2"], "s_other", {}, {}),
        ([], "s_data", {}, {}),
    ],
)
def test_the_data_on_a_fixed_host_are_the_ones_to_adopt(constraints, source, owners, adopted):
    found = translated({"a": using("data")})
    task = {"Placement": {"Constraints": constraints}, "ContainerSpec": {"Mounts": [{"Source": source}]}}
    user = User.from_service("a", "s_a", found["services"]["a"], found["steps"]["a"])
    assert plan_adoptions([user], {"a": {"Name": "s_a", "TaskTemplate": task}}, owners) == adopted


def test_plain_labels_for_the_cluster_go_to_the_service():
    given = {"swarm.http.host": "a.test", "swarm.backup.keep": "7", "swarm.volumes": "local", "swarm.httpd": "x"}
    service = translated({"a": {"labels": given}})["services"]["a"]
    assert set(given) - set(service["labels"]) == {"swarm.httpd"} == set(given) & set(service["container_labels"])


def test_a_label_with_two_values_is_refused():
    with pytest.raises(ComposeError, match="another value"):
        translated({"a": {"labels": ["swarm.http.host=a.test"], "deploy": {"labels": ["swarm.http.host=b.test"]}}})


def test_labels_without_an_effect_warn():
    findings = Findings()
    service = {"labels": ["swarm.http.host=a.test"], "volumes": ["data:/d"]}
    translated({"a": service}, findings, True, volumes={"data": {"labels": ["swarm.backup.keep=7"]}})
    said = "\n".join(findings.warnings)
    assert "deploy.labels" in said and re.search(r"swarm\.backup\.keep .*service", said)


def test_a_secret_that_a_label_names_is_created_but_not_mounted():
    labels = {"swarm.http.certificate": "chain, key", "swarm.backup.password": "made_by_hand"}
    found = translated(
        {"a": {"labels": labels}}, secrets={name: {"environment": "KEY"} for name in ("chain", "key", "x")}
    )
    assert sorted(found["secrets"]) == ["chain", "key"] and found["services"]["a"]["secrets"] == []


def test_a_route_with_https_prefers_the_exposed_port_443():
    labels = {"swarm.http.host": "a.test", "swarm.http.protocol": "https"}
    found = translated({"a": {"labels": labels, "expose": ["80", "443"]}})
    assert found["services"]["a"]["labels"]["swarm.http.port"] == "443"
