"""A service gets the data that was meant for it, and no second writer."""

from dataclasses import replace

import pytest

from swarm_client.api.parts import constraints_of
from swarm_client.deploy.data.project_folders import name_folder_volume
from swarm_client.deploy.desired import Desired, Options
from swarm_client.deploy.plan.planning import make_plan
from swarm_client.deploy.state import Image

from .test_deploy_plan import EMPTY, NODES, deployed, hosts, planned
from .test_stack_volumes import SSD, translated, using


def with_ssd(state, *names):
    disks = {node["ID"]: {"disk": "ssd" if node["ID"] in names else "hdd"} for node in NODES}
    return replace(state, nodes=[{**it, "Spec": {**it["Spec"], "Labels": disks[it["ID"]]}} for it in NODES])


def with_volume(state, name, host="host1", stack="", services=()):
    volume = {"Name": name, "Hostname": host, "State": "ready", "Stack": stack, "Services": list(services)}
    return replace(state, volumes=[*state.volumes, volume])


def stops(plan):
    return [finding.words for finding in plan.findings if finding.stops]


def test_a_writer_of_a_host_path_gets_a_fixed_host_that_meets_its_constraints():
    plan = planned({"a": using("/srv", **SSD)}, with_ssd(EMPTY, "host2", "host3"))
    assert constraints_of(plan.services["a"].spec) == ["node.labels.disk==ssd", "node.hostname==host2"]


def test_a_deployed_writer_is_fixed_where_it_runs():
    services = {"a": using("/srv", **SSD)}
    assert hosts(planned(services, with_ssd(deployed(services), "host1", "host2"))) == {"a": "host2"}


def test_a_writer_is_fixed_at_its_volume_and_at_a_path_that_it_shares():
    state = with_ssd(EMPTY, "host2", "host3")
    assert hosts(planned({"a": using("/srv", "data", **SSD)}, with_volume(state, "s_data", "host3"))) == {"a": "host3"}
    assert hosts(planned({"a": using("/srv", **SSD), "b": using("/srv")}, state)) == {"a": "host2", "b": "host2"}


def test_a_writer_leaves_its_host_only_with_consent():
    services = {"a": using("/srv", **SSD)}
    plan = planned(services, with_ssd(deployed(services), "host3"))
    assert stops(plan) == ["new-volume:/srv"] and "node.hostname==host3" in constraints_of(plan.services["a"].spec)


@pytest.mark.parametrize(
    "service",
    [
        {"volumes": ["/srv:/srv:ro"], "deploy": SSD},
        using("/var/run/docker.sock", **SSD),
        using("/srv", replicas=2, **SSD),
        using("/srv", mode="global", **SSD),
        using("/srv", labels={"swarm.volumes": "local"}, **SSD),
    ],
)
def test_other_services_with_constraints_stay_free(service):
    assert hosts(planned({"a": service}, with_ssd(EMPTY, "host2", "host3"))) == {"a": ""}


def test_a_folder_outside_of_the_project_that_another_stack_has_needs_consent():
    services, own = {"a": using("../uploads")}, name_folder_volume("s", "../uploads")
    state = with_volume(EMPTY, name_folder_volume("blog", "../uploads"), stack="blog")
    assert stops(planned(services, state)) == [f"new-volume:{own}"]
    assert stops(planned(services, with_volume(state, own, stack="s"))) == []
    assert stops(planned({"a": using("../other")}, state)) == []
    assert stops(planned({"a": using("./uploads")}, with_volume(EMPTY, "blog.uploads", stack="blog"))) == []


@pytest.mark.parametrize("imported", ["data", "s_dta", "s-data", "s.data", "s_database"])
def test_a_misnamed_import_stops_the_first_deployment(imported):
    plan = planned({"a": using("data")}, with_volume(EMPTY, imported))
    assert stops(plan) == ["new-volume:s_data"] and any(imported in it.fact for it in plan.findings)


@pytest.mark.parametrize(
    "state",
    [
        with_volume(EMPTY, "s_data"),
        with_volume(EMPTY, "blog_data"),
        with_volume(EMPTY, "s_old", stack="s"),
        with_volume(EMPTY, "data", services=["other"]),
        with_volume(with_volume(EMPTY, "s_data"), "s_dta"),
        with_volume(deployed({"a": using("data")}), "s_dta"),
    ],
)
def test_other_volumes_stop_no_deployment(state):
    assert stops(planned({"a": using("data")}, state)) == []


def test_an_import_for_one_volume_leaves_the_others_free_to_start_empty():
    assert stops(planned({"a": using("data", "more")}, with_volume(EMPTY, "s_data"))) == []


def plan_stack_file(services, state, prune=False):
    desired = Desired("s", contents={}, stack_file=True, **translated(services, stack_file=True))
    return make_plan(desired, replace(state, images=dict.fromkeys(services, Image("i"))), Options(prune))


@pytest.mark.parametrize(
    ("new", "is_managed", "prune", "wanted"),
    [
        ({}, True, False, ["two-writers:s_data"]),
        ({}, True, True, []),
        ({}, False, False, []),
        ({"command": "work"}, True, False, []),
        ({"deploy": {"labels": {"swarm.volumes": "shared"}}}, True, False, []),
    ],
)
def test_a_renamed_service_of_a_stack_file_does_not_join_its_old_self(new, is_managed, prune, wanted):
    old = plan_stack_file({"old": using("data")}, EMPTY).services["old"]
    state = replace(EMPTY, all_services=[{"ID": "old", "Spec": old.spec}])
    state = with_volume(state, "s_data", stack="s", services=["s_old"]) if is_managed else state
    assert stops(plan_stack_file({"new": using("data") | new}, state, prune)) == wanted
