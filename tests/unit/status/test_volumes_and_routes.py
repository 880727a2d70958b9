"""Volumes, backups and routes on the first screen, in the page's lists and in the managers' metrics."""

from __future__ import annotations

import json

import pytest
from msgspec.structs import replace

from swarm_agent.manager.explain import ClusterFacts
from swarm_agent.manager.volumes.unmanaged import warnings_of
from swarm_agent.model.backup.default_backups import DefaultBackups
from swarm_agent.model.base import encode
from swarm_agent.model.objects import NodeStatus, Service
from swarm_agent.model.routing.routes import HOST, PATH
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND
from swarm_agent.model.volume.volume_labels import LABEL, LOCAL, MANAGED
from swarm_agent.model.volume.volume_messages import Found, MoveProgress
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.node import cluster_metrics
from swarm_agent.status.schema import BackupRow, MoveRow
from swarm_agent.status.service_page import service_page
from swarm_agent.status.tracker import OverviewTracker
from swarm_cli.cluster.screen import plain
from tests.memory_store import memory_store
from tests.prometheus import samples
from tests.unit.api.kit import make_node
from tests.unit.status import kit
from tests.unit.status.kit import DAY, HOUR, NOW

HOST1, HOST2 = make_node("n1", "host1", role="manager"), make_node("n2", "host2")


class World:
    """A healthy cluster: db with the managed volume `rows` on host2, and shop behind the router host1."""

    async def start(self):
        self.store, self.changes = memory_store(), []
        await self.put(
            *kit.router(HOST1),
            HOST2,
            DefaultBackups(id=DefaultBackups.ID),  # its owner has turned them off
            *kit.running("db", "n2", {LABEL: MANAGED}, "rows"),
            kit.volume("rows", HOST2),
            kit.report("n2", kit.marked("rows", 5000)),
            kit.backups("rows", 0),
            *kit.running("shop", "n1", {HOST: "shop.test"}),
            kit.certificate("shop.test", 30),
        )
        self.tracker = self.fresh(NOW)
        self.store.subscribe(self.changes.extend)
        return self

    def fresh(self, now):
        tracker = OverviewTracker("host1")
        list(tracker.load(self.store.view(), [], now=now, has_leader=True))
        return tracker

    async def put(self, *objects):
        def write(tx):
            for obj in objects:
                old = tx.get(type(obj), obj.id)
                tx.create(obj) if old is None else tx.update(replace(obj, version=old.version))

        await self.store.update(write)

    def look(self, now=NOW):
        """The delta for open pages. Afterwards they must show what a page shows that opens now."""
        changes, self.changes[:] = list(self.changes), []
        delta = self.tracker.update(self.store.view(), changes, now=now, has_leader=True)
        followed, opened = self.tracker.state(now), self.fresh(now).state(now)
        assert (followed.summary, followed.volumes, followed.routes) == (opened.summary, opened.volumes, opened.routes)
        return delta

    def metrics(self, now=NOW):
        return samples("".join(cluster_metrics.families(self.store.view(), now)))


@pytest.fixture
async def world():
    return await World().start()


def problems(delta):
    return [(one.kind, one.name, one.severity) for one in delta.summary.problems]


async def test_a_healthy_cluster_lists_its_volume_and_its_route(world):
    state = world.tracker.state(NOW)
    assert (state.summary.state, state.summary.text) == ("ok", "All 2 services are running")
    [volume], [route] = state.volumes.values(), state.routes.values()
    assert (volume.name, volume.node, volume.size, volume.services) == ("rows", "n2", 5000, ["db"])
    assert volume.backup == BackupRow(state="ok", last=kit.backups("rows", 0).last.time)
    assert (route.url, route.service, route.state, route.issuer) == ("https://shop.test", "shop", "ok", "local CA")
    assert world.look(NOW + HOUR // 2) is None
    found = world.metrics()
    assert found['swarm_volume_info{volume="rows",host="host2",state="ready"}'] == 1
    assert found['swarm_volume_size_bytes{volume="rows"}'] == 5000
    assert found['swarm_volume_backup_last_success_timestamp_seconds{volume="rows"}'] == NOW // SECOND
    for name in ("problem", "backup_failed", "backup_overdue"):
        assert found[f'swarm_volume_{name}{{volume="rows"}}'] == 0
    assert found['swarm_route_ready{name="shop.test",path="",service="shop"}'] == 1
    assert found['swarm_certificate_days_left{name="shop.test"}'] == 30
    assert found['swarm_certificate_lifetime_days{name="shop.test"}'] == 90


async def test_data_without_backups_is_a_problem_until_the_owner_decides(world):
    await world.store.update(lambda tx: tx.delete(DefaultBackups, DefaultBackups.ID))
    [problem] = world.look().summary.problems
    assert problem.text == "some data has no backups" and "nothing saves rows" in problem.reason
    await world.put(DefaultBackups(id=DefaultBackups.ID))
    assert world.look().summary.state == "ok"


async def test_a_failed_backup_is_on_the_first_screen_until_one_succeeds(world):
    await world.put(kit.backups("rows", 0, "wrong password"))
    delta = world.look()
    assert (delta.summary.text, problems(delta)) == ("1 backup needs attention", [("backup", "rows", "warning")])
    assert delta.volumes["rows-id"].backup.state == "failed"
    top = [line.plain for line in plain(json.loads(encode(world.tracker.state(NOW))), NOW)]
    assert top[1].startswith("  ● rows: its backup failed") and top[1].endswith("wrong password")
    assert world.metrics()['swarm_volume_backup_failed{volume="rows"}'] == 1
    await world.put(kit.backups("rows", 0))
    assert world.look().summary.state == "ok"


@pytest.mark.parametrize(
    ("hostname", "beside", "warning"),
    [("", [], ""), ("host2", [], "would be lost with that host"), ("", ["/data/in"], "the backups lack /data/in")],
)
async def test_a_backup_that_may_not_bring_the_data_back_is_marked(world, hostname, beside, warning):
    state, found = kit.backups("rows", 0), replace(kit.marked("rows", 5000), beside=beside)
    await world.put(replace(state, last=replace(state.last, hostname=hostname)), kit.report("n2", found))
    notes = world.look().volumes["rows-id"].notes if warning else []
    assert warning in " ".join(notes)
    assert world.metrics()['swarm_volume_backup_at_risk{volume="rows"}'] == bool(warning)


async def test_time_alone_makes_a_backup_overdue_and_a_certificate_expire(world):
    assert problems(world.look(NOW + 2 * DAY)) == [("backup", "rows", "bad")]
    delta = world.look(NOW + 31 * DAY)
    assert delta.summary.text == "1 backup and 1 route need attention"
    assert "expired" in delta.routes["shop/shop.test"].reason
    found = world.metrics(NOW + 31 * DAY)
    assert found['swarm_volume_backup_overdue{volume="rows"}'] == 1
    assert found['swarm_certificate_days_left{name="shop.test"}'] == -1
    assert found['swarm_route_ready{name="shop.test",path="",service="shop"}'] == 0


async def test_a_move_shows_its_progress_and_why_it_failed(world):
    progress = MoveProgress("rows", "m1", copied=1250)
    await world.put(kit.volume("rows", HOST2, move=kit.move("n2", "n1", 5000)), kit.report("n1", moves=[progress]))
    row = world.look().volumes["rows-id"]
    assert (row.state, row.move) == (
        "busy",
        MoveRow(node="n1", step="copying while its tasks run", done=1250, total=5000),
    )
    assert world.metrics()['swarm_volume_move_ratio{volume="rows"}'] == 0.25
    await world.put(kit.volume("rows", HOST2, last_move=kit.move("n2", "n1", 5000, error="the disk is full")))
    row = world.look().volumes["rows-id"]
    assert (row.move, row.notes) == (None, ["the last move, to host1, did not complete: the disk is full"])


async def test_a_volume_whose_host_is_down_or_whose_data_vanished_is_a_problem(world):
    await world.put(replace(HOST2, status=NodeStatus(state="down")))
    delta = world.look()
    assert delta.summary.text == "1 host is down and 1 volume needs attention"
    assert world.metrics()['swarm_volume_problem{volume="rows"}'] == 1
    await world.put(HOST2, kit.report("n2", replace(kit.marked("rows", 5000), exists=False)))
    delta = world.look()
    assert problems(delta) == [("volume", "rows", "bad")] and "vanished" in delta.summary.problems[0].reason
    assert delta.volumes["rows-id"].size is None
    assert 'swarm_volume_size_bytes{volume="rows"}' not in world.metrics()


async def test_removed_services_volumes_and_routes_leave_the_page(world):
    await world.store.update(lambda tx: [tx.delete(Service, name) for name in ("db", "shop")])
    delta = world.look()
    assert delta.routes == {"shop/shop.test": None} and delta.volumes["rows-id"].services == []
    await world.store.update(lambda tx: tx.delete(Volume, "rows-id"))
    assert world.look().volumes == {"rows-id": None}


async def test_unmanaged_data_is_a_warning_on_the_service_and_a_problem_once_it_is_left(world):
    service, task = kit.running("cache", "n1", volume="keys")
    await world.put(service, task, kit.report("n1", Found("keys")))
    assert world.look().summary.state == "ok"
    view = world.store.view()
    [warning] = service_page(view, ClusterFacts(view), service, [], now=NOW).data_warnings
    assert "volume keys" in warning and "behind on host1" in warning
    await world.put(replace(task, node_id="n2"))
    delta = world.look()
    assert (delta.summary.text, problems(delta)) == ("1 service needs attention", [("data", "cache", "warning")])
    assert world.metrics()['swarm_volume_left_behind{service="cache",volume="keys",host="host1"}'] == 1
    await world.put(kit.running("cache", "n2", {LABEL: LOCAL}, "keys")[0])
    assert world.look().summary.state == "ok"


async def test_a_route_says_why_it_does_not_work_and_a_new_one_is_no_problem(world):
    await world.put(*kit.running("api", "n1", {HOST: "api.example.com,*.api.test", PATH: "/v1"}))
    delta = world.look()
    assert delta.summary.state == "ok"
    assert {(row.name, row.url, row.state, row.expires) for row in delta.routes.values()} == {
        ("api.example.com/v1", "https://api.example.com/v1", "busy", ""),
        ("*.api.test/v1", "", "busy", ""),
    }
    wrong = "api.example.com points to 203.0.113.7, which is not a host of this cluster"
    await world.put(kit.certificate("api.example.com", 80, misdirected=wrong))
    delta = world.look()
    assert problems(delta) == [("route", "api.example.com/v1", "bad")] and delta.summary.problems[0].reason == wrong


async def test_a_failing_router_is_one_problem_for_all_routes(world):
    await world.put(*kit.running("blog", "n1", {HOST: "blog.test"}), kit.certificate("blog.test", 30))
    await world.put(*kit.router(HOST2, "port 443 is in use"))
    summary = world.look().summary
    assert (summary.state, summary.text) == ("warning", "2 routes need attention")
    [problem] = summary.problems
    assert (problem.name, problem.reason) == ("blog.test", "router host2: port 443 is in use")
    assert problem.text == "the route needs attention (and 1 other route)"
    assert world.metrics()['swarm_routers{state="failing"}'] == 1


async def test_data_is_not_left_while_the_old_task_runs_and_its_successor_waits(world):
    service, task = kit.running("cache", "n1", volume="keys")
    old, ready = replace(task, desired_state=TaskState.SHUTDOWN), replace(task.status, state=TaskState.READY)
    new = replace(task, id="next", node_id="n2", desired_state=TaskState.READY, status=ready)
    await world.put(service, old, new, kit.report("n1", Found("keys")))
    assert warnings_of(world.store.view(), service) == []
    await world.put(replace(old, status=replace(task.status, state=TaskState.SHUTDOWN)))
    assert [warning.hostname for warning in warnings_of(world.store.view(), service) if warning.left] == ["host1"]
