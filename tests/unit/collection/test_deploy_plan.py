"""The pure plan of a deployment, for a cluster that has an earlier version of the project."""

import re
from dataclasses import replace

import pytest

from swarm_client.deploy.changes import CreateNetwork, Repeat
from swarm_client.deploy.data.storage import read_fixed_host
from swarm_client.deploy.desired import Desired, Options
from swarm_client.deploy.plan.planning import check_label_levels, make_plan
from swarm_client.deploy.progress import READY, WORKING, Status, list_unmet_dependencies
from swarm_client.deploy.state import Image, State
from tests.support.findings import refusals_of

from .test_stack_volumes import translated, using

NODES = [
    {"ID": name, "Description": {"Hostname": name}, "Spec": {"Availability": "active"}, "Status": {"State": "ready"}}
    for name in ("host1", "host2", "host3")
]
EMPTY = State("s", manager="host1", nodes=NODES)


def planned(services, state=EMPTY, prune=False, **more):
    desired = Desired("s", contents={}, **translated(services, **more))
    return make_plan(desired, replace(state, images=dict.fromkeys(services, Image("i", folders=[]))), Options(prune))


def deployed(services, status="running", **more):
    """The state after a deployment. The tasks are on their fixed hosts, or else on host2."""
    plan = planned(services, **more)
    task = {"Slot": 1, "Version": {"Index": 1}, "DesiredState": "running", "Status": {"State": status}}
    return replace(
        EMPTY,
        all_services=[{"ID": it.name, "Spec": it.spec} for it in plan.services.values()],
        tasks=[
            {**task, "ServiceID": it.name, "NodeID": read_fixed_host(it.spec) or "host2"}
            for it in plan.services.values()
        ],
        networks={it.name: {"Id": it.name, **it.request} for it in plan.changes if isinstance(it, CreateNetwork)},
    )


def deployed_by_0_5(services):
    """Release 0.5 set no labels for Compose's tasks, and made each link an alias of its target."""
    state = deployed(services)
    specs = {it["Spec"]["Name"]: it["Spec"] for it in state.all_services}
    for spec in specs.values():
        del spec["Labels"]["swarm.task.compose"]
        if link := spec["Labels"].pop("swarm.task.links", ""):
            alias, target = link.split("=")
            specs[target]["TaskTemplate"]["Networks"][0]["Aliases"].append(alias)
    return state


def on(host, *mounts):
    return using(*mounts, placement={"constraints": [f"node.hostname=={host}"]})


def hosts(plan):
    assert refusals_of(plan) == []
    return {short: read_fixed_host(change.spec) for short, change in plan.services.items()}


def having(name, *hosts, **settings):
    volume = {"Driver": "local", "Options": None, **settings}
    return replace(EMPTY, volume_hosts={name: [{"Hostname": host, "Volume": volume} for host in hosts]})


@pytest.mark.parametrize(
    ("before", "after", "wanted"),
    [
        ({"a": using("/srv"), "b": {}}, {"a": using("/srv"), "b": using("/srv/up")}, {"b": "host1"}),
        ({"a": using("/srv"), "b": {}}, {"a": using("/srv"), "b": using("/srv2")}, {"b": "host2"}),
        ({"x": {}}, {"a": using("/srv"), "b": on("host3", "/srv")}, {"a": "host3", "b": "host3"}),
        ({"old": on("host3", "/srv")}, {"new": using("/srv")}, {"new": "host3"}),
        ({"x": {}}, {"a": {"network_mode": "host"}}, {"a": ""}),
        (
            {"a": {"network_mode": "host"}},
            {"a": {"network_mode": "host"}, "b": {"extra_hosts": ["h:host-gateway"]}},
            {"a": "host2", "b": "host2"},
        ),
    ],
)
def test_services_that_share_something_of_a_host_run_where_it_is(before, after, wanted):
    assert hosts(planned(after, deployed(before), prune=True)) == wanted


def test_a_service_that_needs_folders_of_two_hosts_is_refused():
    state = deployed({"a": on("host2", "/a"), "b": on("host3", "/b")})
    [refusal] = refusals_of(planned({"a": using("/a"), "b": using("/b"), "c": using("/a", "/b")}, state))
    assert re.search(r"/a .*s_a .*host2.* /b .*s_b .*host3", refusal)


def test_services_that_are_apart_already_keep_their_data_and_get_a_warning():
    plan = planned({"a": using("/a"), "b": using("/a")}, deployed({"a": on("host2", "/a"), "b": on("host3", "/a")}))
    assert hosts(plan) == {} and "/a with a" in plan.warnings[0] and "node.hostname" in plan.warnings[0]


def test_an_external_volume_must_exist_and_is_used_where_it_is():
    assert hosts(planned({"a": using("outside")}, having("outside", "host3"))) == {"a": "host3"}
    state = replace(EMPTY, volume_hosts={"outside": [{"Hostname": "host3", "Error": "the host is down"}]})
    [refusal] = refusals_of(planned({"a": using("outside")}, state))
    assert "`swarm docker volume create outside`" in refusal and "host3: the host is down" in refusal


@pytest.mark.parametrize(
    ("before", "after", "refusals", "warnings"),
    [({}, {}, 0, 0), ({}, {"labels": ["a=b"]}, 0, 1), ({"internal": True}, {}, 0, 1), ({}, {"internal": True}, 1, 0)],
)
def test_another_projects_network_is_shared_as_it_is(before, after, refusals, warnings):
    state = deployed({"a": {}}, networks={"default": {"name": "common", **before}})
    state.networks["common"]["Labels"] = {"com.docker.stack.namespace": "other"}
    plan = planned({"a": {}}, state, networks={"default": {"name": "common", **after}})
    assert (plan.changes, len(refusals_of(plan)), len(plan.warnings)) == ([], refusals, warnings)


@pytest.mark.parametrize(
    ("service", "status", "repeats"),
    [
        ({"restart": "on-failure"}, "running", []),
        ({"restart": "on-failure"}, "complete", [Repeat.STOPPED]),
        ({"restart": "no", "ports": ["80"]}, "complete", [Repeat.STOPPED]),
        ({"restart": "no", "healthcheck": {"test": "x"}}, "complete", [Repeat.STOPPED]),
        ({"restart": "no"}, "complete", []),
        ({"restart": "no"}, "failed", [Repeat.FAILED]),
        (using(mode="replicated-job"), "complete", []),
    ],
)
def test_a_server_that_has_stopped_starts_again_but_finished_work_does_not(service, status, repeats):
    assert [it.repeat for it in planned({"a": service}, deployed({"a": service}, status)).changes] == repeats


def test_the_first_deployment_after_an_upgrade_changes_only_labels_and_repeats_no_job():
    services = {"db": using("data"), "web": {"links": ["db:sql"]}, "migrate": using(mode="replicated-job")}
    plan = planned(services, deployed_by_0_5(services))
    assert {short: list(change.after) for short, change in plan.services.items()} == {
        "db": ["labels"],
        "web": ["labels"],
    }


def test_an_alias_that_two_services_had_leaves_both():
    services = {"x": {}, "y": {}, "a": {"links": ["x:db"]}, "b": {"links": ["y:db"]}}
    changes = planned(services, deployed_by_0_5(services)).services
    assert changes["x"].spec["TaskTemplate"]["Networks"][0]["Aliases"] == ["x"]
    assert changes["a"].spec["Labels"]["swarm.task.links"] == "db=s_x"


def test_a_data_folder_is_managed_with_any_number_of_replicas():
    services = {"a": using("./data", replicas=2)}
    assert planned(services).services["a"].spec["Labels"]["swarm.volumes"] == "shared"


def test_data_that_a_changed_mount_leaves_behind_is_named():
    state = replace(deployed({"a": using("/srv")}), volumes=[{"Name": "s.old", "Hostname": "host1", "Services": []}])
    said = " ".join(planned({"a": using("./new")}, state).warnings)
    assert re.search(r"volume s\.old [^.]* \./old", said) and re.search(r"/m0 [^.]* /srv", said)


def test_only_a_plain_dependency_is_met_by_a_start():
    needs = {"db": {}, "setup": {"db": "running"}, "api": {"db": "healthy"}, "web": {"api": "running"}}
    statuses = {"db": Status(WORKING, "", started=True), "api": Status(READY, "")}
    assert [list_unmet_dependencies(name, needs, statuses) for name in ("setup", "api", "web")] == [[], ["db"], ["db"]]


def test_a_new_label_is_refused_if_the_agents_would_ignore_it():
    services = {"a": {}}
    desired, plan = Desired("s", contents={}, **translated(services)), planned(services)
    plan.services["a"].spec["Labels"]["swarm.deploy.reversible"] = "true"
    for level, count in ((8, 1), (9, 0)):
        state = replace(EMPTY, level=level)
        assert len([*check_label_levels(desired, state, plan)]) == count


def test_a_dot_in_the_key_of_a_network_becomes_a_dash():
    plan = planned({"a": {"networks": ["meet.lan"]}}, networks={"meet.lan": None})
    assert [it.name for it in plan.changes if isinstance(it, CreateNetwork)] == ["s_meet-lan"]


def test_a_service_follows_an_external_managed_volume_unless_that_would_restart_it():
    def plan_with_owner(state, host, **more):
        volume = {"Name": "outside", "Hostname": host, "Labels": {}, "Services": [], "State": "ready"}
        return planned({"a": using("outside", **more)}, replace(state, volumes=[volume]))

    assert hosts(plan_with_owner(EMPTY, "host3")) == {"a": ""}
    assert hosts(plan_with_owner(EMPTY, "host3", labels={"swarm.volumes": "local"})) == {"a": "host3"}
    pinned = deployed({"a": using("outside")})
    assert hosts(plan_with_owner(pinned, "host1")) == {}
    assert hosts(plan_with_owner(pinned, "host2")) == {"a": ""}


def test_the_plan_shows_that_a_mount_is_read_only():
    plan = planned({"a": {"volumes": ["outside:/n:ro"]}})
    assert "volume outside:/n:ro" in plan.services["a"].after["mounts"]
