"""After each change of the store, the routers' table leads only to tasks whose version has that table's routes."""

import asyncio

import pytest
from msgspec.structs import replace

from swarm_agent.manager.control.services import with_new_spec
from swarm_agent.manager.orchestrator.former_routes import keep_former_routes
from swarm_agent.manager.routes.table import FEED, route_table
from swarm_agent.model.objects import Service
from swarm_agent.model.specs import ContainerSpec

from .answer_check_world import AT_ONCE, LABELS, ROLLING, STOP_FIRST, with_site

GUARD = {"swarm.http.allow": "192.0.2.1"}


class Observer:
    """`seen` has each image that could get requests, with its name and whether it had a guard."""

    def __init__(self, site):
        self.site, self.table = site, None
        self.seen, self.hosts, self.has_gap = set(), [], False

    async def start(self, *arguments, **options):
        await self.site.create(*arguments, **options)
        self.site.w.checks.append(self._look)
        self.table = route_table(self.site.w.store.view())
        self._look([])
        return self

    def _look(self, changes):
        view = self.site.w.store.view()
        if FEED.is_affected_by(view, changes):
            self.table = route_table(view)
        assert self.table == route_table(view)
        tasks = [task for task in self.site.w.running(self.site.id) if task.id not in self.table.withheld]
        self.has_gap |= all(task.standby for task in tasks)
        for route in self.table.routes:
            self.seen |= {(task.spec.container.image, route.host, route.rules.guarded) for task in tasks}
            if self.hosts[-1:] != [route.host]:
                self.hosts.append(route.host)

    async def update(self, image, labels):
        def change(tx):
            service = tx.get(Service, self.site.id)
            template = replace(service.spec.task_template, container_spec=ContainerSpec(image=image))
            spec = replace(service.spec, task_template=template, labels=labels)
            tx.update(keep_former_routes(tx, service, with_new_spec(service, spec, tx.now)))

        await self.site.w.store.update(change)


def at(host):
    return LABELS | {"swarm.http.host": host}


@pytest.mark.parametrize("check", ["on", "off"])
@pytest.mark.parametrize("replicas", [1, 3])
@pytest.mark.parametrize("config", [ROLLING, AT_ONCE, STOP_FIRST])
@with_site
async def test_a_release_and_its_return_each_switch_once(site, config, replicas, check):
    observer = await Observer(site).start(config, replicas, LABELS | GUARD)
    for image, labels in (("v2", at("new.test")), ("v1", LABELS | GUARD)):
        await observer.update(image, labels | {"swarm.update.check": check})
        assert await site.settle() == "completed"
    assert observer.seen == {("v1", "shop.test", True), ("v2", "new.test", False)}
    assert observer.hosts == ["shop.test", "new.test", "shop.test"]
    assert observer.has_gap == (config is STOP_FIRST and replicas == 1)


@pytest.mark.parametrize("action", ["rollback", "pause"])
@pytest.mark.parametrize("replicas", [1, 3])
@pytest.mark.parametrize("config", [ROLLING, AT_ONCE, STOP_FIRST])
@with_site
async def test_the_routes_of_a_version_that_never_works_never_apply(site, config, replicas, action):
    observer = await Observer(site).start(config | {"failure_action": action}, replicas, LABELS | GUARD)
    site.versions["v2"] = lambda path: 500
    await observer.update("v2", at("new.test"))
    assert await site.settle() != "completed"
    is_all_that_runs = (config, replicas, action) == (STOP_FIRST, 1, "pause")
    assert observer.seen == {("v1", "shop.test", True), *[("v2", "new.test", False)] * is_all_that_runs}
    assert observer.hosts == ["shop.test", *["new.test"] * is_all_that_runs]


@pytest.mark.parametrize("config", [ROLLING, AT_ONCE, STOP_FIRST])
@with_site
async def test_a_rollback_after_the_switch_returns_the_routes_with_the_tasks(site, config):
    observer = await Observer(site).start(config, 3, LABELS | GUARD)
    site.versions["v2"] = lambda path: 500 if "new.test" in observer.hosts else 200
    await observer.update("v2", at("new.test"))
    assert await site.settle() == "rollback_completed"
    assert observer.seen == {("v1", "shop.test", True), ("v2", "new.test", False)}
    assert observer.hosts == ["shop.test", "new.test", "shop.test"]


@pytest.mark.parametrize("replaced", [0, 1, 2, 3])
@pytest.mark.parametrize("config", [ROLLING, AT_ONCE, STOP_FIRST])
@with_site
async def test_a_second_update_during_the_first_keeps_three_versions_apart(site, config, replaced):
    observer = await Observer(site).start(config, 3)
    await observer.update("v2", at("second.test"))
    await site.w.until(lambda: len(site.w.running(site.id, "v2")) >= replaced)
    await observer.update("v3", at("third.test"))
    assert await site.settle() == "completed"
    assert observer.seen - {("v2", "second.test", False)} == {("v1", "shop.test", False), ("v3", "third.test", False)}
    assert not observer.has_gap


@with_site
async def test_labels_alone_apply_at_once_and_then_belong_to_the_running_version(site):
    observer = await Observer(site).start()
    observer.seen.clear()
    await observer.update("v1", at("new.test") | GUARD)
    await observer.update("v2", LABELS)
    await site.settle()
    assert observer.seen == {("v1", "new.test", True), ("v2", "shop.test", False)}


@with_site
async def test_a_dropped_route_serves_until_the_new_version_runs(site):
    observer = await Observer(site).start()
    await observer.update("v2", {"swarm.task.compose": "true"})
    assert observer.table.routes
    await site.settle()
    await asyncio.sleep(1)
    assert not observer.table.routes and observer.seen == {("v1", "shop.test", False)}


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (LABELS, LABELS | GUARD),
        ({"swarm.http.host": "shop.test"} | GUARD, {"swarm.http.host": "shop.test"}),
    ],
    ids=["an added guard", "a plain service"],
)
@with_site
async def test_some_labels_apply_to_the_old_tasks(site, before, after):
    observer = await Observer(site).start(labels=before)
    await observer.update("v2", after)
    assert observer.seen == {("v1", "shop.test", False), ("v1", "shop.test", True)}
