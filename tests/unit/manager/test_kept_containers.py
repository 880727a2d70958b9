"""Which task of a project starts an earlier one's container. tests/unit/worker has the host's part."""

import pytest
from msgspec.structs import replace

from swarm_agent.manager.orchestrator.kept_containers import is_awaited, is_restarted, name_container
from swarm_agent.model.objects import ContainerStatus, Service, Task, TaskStatus, UpdateStatus, Version
from swarm_agent.model.specs import ContainerSpec, ServiceSpec, TaskSpec
from swarm_agent.model.states import TaskState as S

SPEC = TaskSpec(container_spec=ContainerSpec(image="app:1"))
SERVICE = Service(spec=ServiceSpec(task_template=SPEC))
FORCED = Service(spec=ServiceSpec(task_template=replace(SPEC, force_update=1)))
CHANGED = Service(spec=ServiceSpec(task_template=TaskSpec(container_spec=ContainerSpec(image="app:2"))))


def task(number, state=S.FAILED, desired=S.SHUTDOWN, container="c", **fields):
    status = TaskStatus(state=state, container_status=ContainerStatus(container) if container else None)
    fields = {
        "spec": SPEC,
        "spec_version": Version(1),
        "node_id": "n1",
        "created_at": f"2026-01-01T00:00:0{number}Z",
        **fields,
    }
    return Task(id=f"t{number}", status=status, desired_state=desired, **fields)


def find_kept(service, *slot):
    new = Task(spec=service.spec.task_template, spec_version=service.spec_version)
    return name_container(service, new, slot).kept_from


def test_only_a_task_with_the_same_settings_keeps_the_container():
    restarted = replace(FORCED, restart=1)
    assert [find_kept(it, task(1)) for it in (SERVICE, restarted, FORCED, CHANGED)] == ["t1", "t1", "", ""]
    assert [is_restarted(it, task(1)) for it in (SERVICE, restarted, FORCED)] == [False, True, False]


def test_only_the_first_tasks_of_a_moved_service_wait_for_the_host_of_compose():
    moved = replace(SERVICE, first_node="n9")
    assert name_container(moved, Task(spec=SPEC), []).kept_on == "n9"
    assert name_container(moved, Task(spec=SPEC, spec_version=moved.spec_version), [task(1)]).kept_on == "n1"


def test_a_rollback_returns_to_the_container_from_before():
    returning = replace(SERVICE, update_status=UpdateStatus(state="rollback_started"))
    failed = task(2, spec=CHANGED.spec.task_template)
    assert [find_kept(it, task(1), failed) for it in (returning, SERVICE)] == ["t1", ""]
    restarted = task(2, spec=FORCED.spec.task_template, kept_from="t1", kept_on="n1")
    assert find_kept(replace(returning, restart=1), restarted) == "t1"


@pytest.mark.parametrize(
    ("later", "kept"),
    [
        (task(2, kept_from="t1", kept_on="n1"), "t1"),
        (task(2, S.REJECTED, container="", node_id="n2"), "t1"),
        (task(2, kept_from="t1", kept_on="n1", node_id="n2"), "t2"),
        (task(2, S.ASSIGNED, container="", node_id="n2"), "t2"),
        (task(2, S.RUNNING, S.RUNNING), ""),
    ],
)
def test_the_last_container_of_the_slot_counts(later, kept):
    assert find_kept(SERVICE, task(1), later) == kept


def test_a_task_stays_in_the_store_while_its_container_is_awaited():
    last, heir = task(1), task(2, S.READY, S.READY, "", kept_from="t1")
    assert is_awaited(SERVICE, last, [last, heir], is_stopped=False)
    assert not is_awaited(SERVICE, last, [last, task(2, S.RUNNING, S.RUNNING, kept_from="t1")], is_stopped=False)
    assert [is_awaited(it, last, [last], is_stopped=True) for it in (SERVICE, CHANGED)] == [True, False]
    assert not is_awaited(SERVICE, last, [last], is_stopped=False)
