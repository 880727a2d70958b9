"""How creating and updating a scheduled job affects its runs."""

from __future__ import annotations

import random
from typing import Any

import msgspec
import pytest

from swarm_agent.manager.control import services
from swarm_agent.model.errors import InvalidArgument
from swarm_agent.model.objects import Service
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.store.store import Store
from tests.memory_store import memory_store

RNG = random.Random(1)
DAILY = {"swarm.job.cron": "0 3 * * *"}


def spec(labels: dict[str, str], force: int = 0, image: str = "alpine", **mode: Any) -> ServiceSpec:
    template = {"ContainerSpec": {"Image": image}, "ForceUpdate": force}
    fields = {"Name": "night", "Labels": labels, "TaskTemplate": template, "Mode": mode or {"ReplicatedJob": {}}}
    return msgspec.convert(fields, ServiceSpec)


async def create(store: Store, wanted: ServiceSpec) -> Service:
    return await store.update(lambda tx: services.create_service(tx, wanted, RNG))


async def update(store: Store, service: Service, wanted: ServiceSpec) -> Service:
    return await store.update(lambda tx: services.update_service(tx, service.id, service.version.index, wanted, RNG))


def iteration(service: Service) -> int:
    assert service.job_status is not None
    return service.job_status.job_iteration.index


async def test_a_scheduled_job_has_not_run_when_it_is_declared() -> None:
    store = memory_store()
    service = await create(store, spec(DAILY))
    assert service.job_status is not None and service.job_status.last_execution == ""
    assert service.scheduled_to and service.released == -1


async def test_an_update_neither_starts_nor_ends_a_run() -> None:
    store = memory_store()
    service = await create(store, spec(DAILY))
    changed = await update(store, service, spec(DAILY, image="alpine:3"))
    assert (iteration(changed), changed.released, changed.scheduled_to) == (0, -1, service.scheduled_to)


async def test_a_forced_update_runs_at_once() -> None:
    store = memory_store()
    service = await create(store, spec(DAILY))
    changed = await update(store, service, spec(DAILY, force=1))
    assert iteration(changed) == changed.released == 1


async def test_a_new_schedule_starts_at_the_time_of_the_update() -> None:
    store = memory_store()
    service = await create(store, spec(DAILY))
    changed = await update(store, service, spec({"swarm.job.cron": "0 4 * * *"}))
    assert changed.scheduled_to > service.scheduled_to and changed.released == -1


@pytest.mark.parametrize(("force", "runs"), [(0, 0), (1, 1)])
async def test_removing_the_schedule_runs_the_job_only_by_force(force: int, runs: int) -> None:
    store = memory_store()
    service = await create(store, spec(DAILY))
    changed = await update(store, service, spec({}, force))
    assert (iteration(changed), changed.spec.labels) == (runs, {} if runs else {"swarm.job.cron": "@manual"})


@pytest.mark.parametrize(
    ("labels", "mode", "words"),
    [
        ({"swarm.job.cron": "61 * * * *"}, {"ReplicatedJob": {}}, r"swarm\.job\.cron: '61 .*bad minute"),
        (DAILY, {"Replicated": {}}, r"swarm\.job\.cron: .*replicated-job"),
        ({"swarm.task.gpus": "some"}, {"Replicated": {}}, r"swarm\.task\.gpus: 'some'"),
    ],
)
async def test_invalid_labels_are_refused_and_nothing_is_stored(
    labels: dict[str, str], mode: dict[str, Any], words: str
) -> None:
    store = memory_store()
    with pytest.raises(InvalidArgument, match=words):
        await create(store, spec(labels, **mode))
    assert len(store.view().all(Service)) == 0
    good = await create(store, spec({}, **mode))
    with pytest.raises(InvalidArgument, match=words):
        await update(store, good, spec(labels, **mode))
    assert store.view().get(Service, good.id) == good
