"""Seeded runs in which tasks pass their containers on while containers, the engine and the agent fail.

The story plays the leader with its real rules. Each slot must keep the container that has run first.
"""

import asyncio
import os

import pytest
from msgspec.structs import replace

from swarm_agent.manager.orchestrator.kept_containers import is_awaited, name_container
from swarm_agent.model.ids import new_id
from swarm_agent.model.objects import Service, TaskStatus
from swarm_agent.model.session import Assignments
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.worker import kept_container
from tests.support.waiting import until

from .test_worker_random import S, Story


class KeepingStory(Story):
    def __init__(self, seed, folder):
        super().__init__(seed, folder)
        self.containers = {}  # by slot: those in which a task has run
        self.created = 0

    def report(self, updates):
        super().report(updates)
        for task in (it for it in self.tasks.values() if it.status.state is S.RUNNING):
            self.containers.setdefault(task.slot, set()).add(task.container_id)

    def list_slot(self, task):
        return [it for it in self.tasks.values() if it.slot == task.slot]

    def add(self):
        """Begin three slots, and then replace their tasks."""
        if len(newest := {it.slot: it for it in self.tasks.values()}) < 3:
            super().add()
            return
        old = self.rng.choice([*newest.values()])
        self.put(replace(old, desired_state=S.SHUTDOWN))
        self.created += 1
        new = replace(old, id=new_id(self.rng), created_at=f"2026-01-01T00:00:00.{self.created:09}Z", kept_from="")
        new = replace(new, status=TaskStatus(state=S.ASSIGNED), desired_state=S.READY)
        self.put(name_container(self.imagine_service(old), new, self.list_slot(old)))

    def imagine_service(self, task):
        return Service(spec=ServiceSpec(task_template=task.spec))

    def lift(self):
        """The leader waits only a while for the earlier task, whose host may be silent."""
        for task in (it for it in list(self.tasks.values()) if it.desired_state is S.READY):
            self.put(replace(task, desired_state=S.RUNNING))

    def shut_down(self):
        self.add()

    def remove(self):
        for task in (it for it in list(self.tasks.values()) if it.status.state.is_terminal):
            slot = self.list_slot(task)
            if task is not slot[-1] and not is_awaited(self.imagine_service(task), task, slot, is_stopped=False):
                del self.tasks[task.id]
                if self.connected:
                    self.worker.assign(Assignments(gone_tasks=[task.id]))


@pytest.mark.parametrize("seed", range(int(os.environ.get("SEEDS", "8"))))
async def test_a_slot_keeps_its_container_through_random_faults(seed, tmp_path, monkeypatch):
    monkeypatch.setattr(kept_container, "POLL", 0.001)
    story = KeepingStory(seed, tmp_path)
    await story.worker.start()
    try:
        for _ in range(120):
            await story.act()
        if not story.engine.up:
            story.engine.come_up(live_restore=True)
        story.new_session()
        story.lift()
        await until(lambda: not story.wrong(), 10, describe=story.wrong)
        await asyncio.sleep(0)
    finally:
        await story.worker.stop()
    assert story.faults == []
    assert all(len(ids) == 1 for ids in story.containers.values()), story.containers
