"""An import repeats no finished work, and starts no task on other data than it had."""

from __future__ import annotations

from typing import Any

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils import adoption
from ansible_collections.swarm.cluster.plugins.module_utils.adoption_data import Target
from ansible_collections.swarm.cluster.plugins.module_utils.adoption_plan import HOLD, ServicePlan, plan_import

Json = dict[str, Any]
NODES = {name: {"ID": f"new{name}", "Spec": {}, "Description": {"Hostname": name}} for name in "abc"}
TWO = {"Replicated": {"Replicas": 2}}


def make_export(
    source: str = "", hosts: str = "b", mode: Json | None = None, state: str = "running", **task: Any
) -> Json:
    """Return the export of a service `db` with a slot on each of `hosts`."""
    mounts = [{"Type": "bind" if source.startswith("/") else "volume", "Source": source}]
    template = {"ContainerSpec": {"Image": "db", "Mounts": mounts}, **task}
    return {
        "services": [{"Name": "db", "Mode": mode or {"Replicated": {"Replicas": 1}}, "TaskTemplate": template}],
        "tasks": [{"Service": "db", "Slot": n, "Hostname": host, "State": state} for n, host in enumerate(hosts, 1)],
        "nodes": [{"ID": f"old{name}", "Hostname": name, "Labels": {}, "Availability": "pause"} for name in "abz"],
    }


def plan(export: Json, replicas: int | None = None, **target: Any) -> ServicePlan:
    return plan_import(export, Target(NODES, **target), {}, replicas).services["db"]


def list_stops(planned: Any) -> list[str]:
    return [finding.words for finding in planned.findings if finding.stops]


def starts(planned: ServicePlan) -> bool:
    [counts] = planned.spec["Mode"].values()
    return 0 not in counts.values() and HOLD not in adoption.list_constraints(planned.spec)


@pytest.mark.parametrize("mode", ["Replicated", "Global", "ReplicatedJob", "GlobalJob"])
def test_no_mode_starts_with_0_replicas_and_no_job_ever(mode: str) -> None:
    export = make_export(mode={mode: {}})
    held = plan(export, 0)
    assert not starts(held) and adoption.same_service(held.spec, held.declared)
    assert starts(plan(export)) is not mode.endswith("Job")


@pytest.mark.parametrize(
    ("condition", "state", "should_start"),
    [("none", "complete", False), ("none", "failed", False), ("on-failure", "complete", False),
     ("none", "running", True), ("on-failure", "failed", True), ("any", "complete", True)],
)  # fmt: skip
def test_a_task_that_ended_for_good_does_not_start(condition: str, state: str, should_start: bool) -> None:
    assert starts(plan(make_export(state=state, RestartPolicy={"Condition": condition}), 1)) is should_start


def test_a_partly_ended_service_needs_consent() -> None:
    export = make_export(hosts="ab", mode=TWO, RestartPolicy={"Condition": "none"})
    export["tasks"][0]["State"] = "complete"
    assert list_stops(plan(export)) == ["import-rerun:db"]


def test_a_running_job_needs_consent() -> None:
    assert list_stops(plan(make_export(mode={"ReplicatedJob": {}}))) == ["import-unfinished:db"]
    assert not list_stops(plan(make_export(mode={"ReplicatedJob": {}}, state="complete")))


def test_labels_and_constraints_follow_a_node_to_its_successor() -> None:
    export = make_export(Placement={"Constraints": ["node.id == oldz", "node.id!=olda", "node.labels.disk==ssd"]})
    export["nodes"][2]["Labels"] = {"disk": "ssd"}
    lost = plan_import(export, Target(NODES), {}, 0)
    assert list_stops(lost) + list_stops(lost.services["db"]) == ["import-labels:z", "import-placement:db"]
    mapped = plan_import(export, Target(NODES), {"z": "c"}, None)
    assert mapped.labels == {"c": {"disk": "ssd"}} and not mapped.findings + mapped.services["db"].findings
    assert adoption.list_constraints(mapped.services["db"].spec)[:2] == ["node.id==newc", "node.id!=newa"]


def test_each_slot_adopts_the_copy_that_it_last_used() -> None:
    planned = plan(make_export("v{{ .Task.Slot }}", "ba", TWO), copies={"v1": {"a", "b"}, "v2": {"a", "b"}})
    assert planned.adoptions == {"v1": "b", "v2": "a"} and not planned.findings


@pytest.mark.parametrize(
    ("export", "target"),
    [
        pytest.param(make_export("v", "z"), {"copies": {"v": {"a"}}}, id="only a stale copy"),
        pytest.param(make_export("v"), {}, id="no copy"),
        pytest.param(make_export("v", ""), {"copies": {"v": {"a"}}}, id="no known task"),
        pytest.param(make_export("v"), {"copies": {"v": {"a", "b"}}, "owners": {"v": "a"}}, id="another owner"),
        pytest.param(make_export("v", "ab", TWO), {"copies": {"v": {"a", "b"}}}, id="a third host"),
        pytest.param(make_export("v{{.Node.ID}}"), {}, id="the name changes"),
        pytest.param(make_export("/srv", "z"), {}, id="a folder of another host"),
    ],
)
def test_a_start_on_doubtful_data_needs_consent(export: Json, target: Json) -> None:
    planned = plan(export, **target)
    assert {words.partition(":")[0] for words in list_stops(planned)} == {"import-data"} and not planned.adoptions
    assert not list_stops(plan(export, 0, **target))


def test_a_task_that_could_move_after_the_export_needs_consent() -> None:
    export = make_export("v")
    export["nodes"][0]["Availability"] = "active"
    for replicas in (None, 0):
        assert list_stops(plan(export, replicas, copies={"v": {"a", "b"}})) == ["import-data:v"]
    assert not plan(export, copies={"v": {"b"}}).findings


@pytest.mark.parametrize(
    ("export", "others"),
    [
        (make_export("/srv"), {}),
        (make_export("v", "bb", TWO), {}),
        (make_export("v"), {"other": {**make_export("v")["services"][0], "Name": "other"}}),
    ],
)
def test_data_that_cannot_be_managed_pins_its_service(export: Json, others: Json) -> None:
    planned = plan(export, copies={"v": {"a", "b"}}, services=others)
    assert adoption.list_constraints(planned.spec) == ["node.hostname==b"]
    assert not planned.adoptions and not list_stops(planned) and adoption.same_service(planned.spec, planned.declared)


@pytest.mark.parametrize(
    ("source", "target"), [("/var/run/docker.sock", {}), ("v", {"external": {"v"}}), ("v", {"owners": {"v": "a"}})]
)
def test_sockets_shared_storage_and_imported_volumes_need_nothing(source: str, target: Json) -> None:
    planned = plan(make_export(source, "z"), **target)
    assert planned.spec == planned.declared and not planned.findings


def test_a_slots_host_is_that_of_its_last_container() -> None:
    def find_host(*states: str) -> str:
        tasks = [
            {"ID": "t", "ServiceID": "s", "Slot": 1, "NodeID": state, "CreatedAt": str(age), "DesiredState": state,
             "Status": {"State": state, "ContainerStatus": {"ContainerID": "" if state == "rejected" else "c"}}}
            for age, state in enumerate(states)
        ]  # fmt: skip
        [last] = adoption.select_last_tasks(tasks[::-1], [{"ID": "s", "Spec": {"Name": "db"}}], [])
        return str(last["Hostname"])

    assert find_host("shutdown", "failed", "rejected") == "failed"
    assert find_host("shutdown", "running", "failed") == "running"


def test_a_volume_that_binds_a_folder_pins_its_service() -> None:
    export = make_export("v")
    defined_on_hosts = plan(export, external=frozenset("v"), folders={"v": "/srv"})
    [mount] = export["services"][0]["TaskTemplate"]["ContainerSpec"]["Mounts"]
    mount["VolumeOptions"] = {"DriverConfig": {"Options": {"type": "none", "o": "bind", "device": "/srv"}}}
    for planned in (defined_on_hosts, plan(export)):
        assert adoption.list_constraints(planned.spec) == ["node.hostname==b"] and not planned.adoptions


@pytest.mark.parametrize(("path", "constraints"), [("/srv/www", ["node.hostname==b"]), ("/etc/ssl", [])])
def test_a_reader_stays_with_the_folder_that_another_service_writes(path: str, constraints: list[str]) -> None:
    export = make_export(path)
    export["services"][0]["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["ReadOnly"] = True
    export["services"].append({**make_export("/srv")["services"][0], "Name": "writer"})
    assert adoption.list_constraints(plan(export).spec) == constraints


def test_a_stopped_service_adopts_the_only_copy_that_the_former_hosts_have() -> None:
    export = make_export("v", "", {"Replicated": {"Replicas": 0}})
    del export["nodes"][2]
    assert plan(export, copies={"v": {"b"}}).adoptions == {"v": "b"}
    assert not plan(export, copies={"v": {"a", "b"}}).adoptions
