"""The recovery from lost nodes, against the real API, store and backup loop. The test plays the hosts."""

import asyncio
import base64
import json
import re

import pytest
from msgspec.structs import replace

from swarm_agent.manager.control import levels
from swarm_agent.model.backup.backups import BackupState
from swarm_agent.model.objects import ManagerStatus, Node, NodeStatus, Service
from swarm_agent.model.specs import NodeSpec
from swarm_agent.model.volume.volume_messages import DataOrigin, Found, Marker, MarkerState, VolumeReport
from swarm_agent.model.volume.volumes import HostVolumes, Volume, VolumeState
from swarm_agent.node import quorum
from swarm_client.api.errors import ApiError, ClientError
from swarm_client.operations import recovery, recovery_plan
from swarm_client.operations.recovery import Recovery
from tests.unit.api.clients import LeaderClient
from tests.unit.backups.bench import new_bench

LOST = "lost0000000000000000000id"
NEW = {LOST: "host3"}


class Interrupted(Exception):
    pass


class Hosts(LeaderClient):
    """Passes requests to the bench, and lets the hosts finish their jobs before each. `writes_left` interrupts."""

    def __init__(self, bench):
        super().__init__(bench.store)
        self.bench, self.error, self.writes_left = bench, "", -1

    def exchange(self, method, target, payload, headers):
        answer = super().exchange(method, target, payload, headers)
        self.writes_left -= method != "GET"
        if self.writes_left == 0:
            raise Interrupted
        return answer

    async def answer(self, method, target, payload):
        bench = self.bench
        await bench.loop.reconcile()
        for volume in bench.store.view().all(Volume):
            if volume.state is VolumeState.ARRIVING:
                await bench.change(Volume, volume.id, state=VolumeState.READY, origin=DataOrigin.NONE, copy_id="")
                await self.renew_marker(volume)
        for host in ("host2", "host3"):
            if len(bench.orders(host)) == 1:
                await bench.finish(host, error=self.error)
        return await super().answer(method, target, payload)

    async def renew_marker(self, volume):
        """An owner that adopts its own data marks it with the new generation."""
        if host := self.bench.store.view().get(HostVolumes, volume.node_id):
            marker = Marker(volume.id, volume.generation, MarkerState.OPEN)
            found = [replace(it, marker=marker) if it.name == volume.name else it for it in host.report.volumes]
            await self.bench.change(HostVolumes, host.id, report=replace(host.report, volumes=found))

    async def plan(self, **options):
        return await asyncio.to_thread(Recovery(self, [LOST], timeout=3, **options).plan)

    async def run(self, agreed=None, **options):
        return await asyncio.to_thread(Recovery(self, [LOST], timeout=3, **options).run, agreed)

    def has_lost_node(self):
        return self.bench.store.view().get(Node, LOST) is not None

    async def constrain(self, name, constraint):
        [service] = self.bench.store.view().find(Service, name=name)
        found = await self.bench.call("GET", f"/services/{service.id}")
        found["Spec"]["TaskTemplate"]["Placement"] = {"Constraints": [constraint]}
        await self.bench.call(
            "POST", f"/services/{service.id}/update?version={found['Version']['Index']}", found["Spec"]
        )

    def constraints(self, name):
        [service] = self.bench.store.view().find(Service, name=name)
        return service.spec.task_template.placement.constraints


@pytest.fixture
async def hosts(monkeypatch):
    """host1 is lost with the volumes `db` and `wal` of the service `app`. Both have a backup."""
    monkeypatch.setattr(recovery, "POLL", 0.01)
    bench = await new_bench()
    await bench.backed_up("db", "wal")

    def lose(tx):
        former = tx.get(Node, "host1")
        spec = NodeSpec(role="worker", availability="active", labels={"disk": "ssd", "swarm.http.router": "true"})
        tx.delete(Node, "host1")
        tx.create(Node(id=LOST, spec=spec, description=former.description, status=NodeStatus(state="down")))
        for name in ("host2", "host3"):
            tx.update(replace(tx.get(Node, name), spec=NodeSpec(role="worker", availability="active")))
        for volume in tx.all(Volume):
            tx.update(replace(volume, node_id=LOST))

    await bench.store.update(lose)
    yield Hosts(bench)
    await bench.store.close()


def owners(hosts):
    return {volume.name: (volume.node_id, volume.generation) for volume in hosts.bench.store.view().all(Volume)}


async def test_the_plan_names_each_backup_and_changes_no_owner(hosts):
    plan = await hosts.plan(successors=NEW)
    backup = hosts.bench.snapshots["db"][0]
    assert re.search(rf"Volume db .*new host.* {backup.id[:8]} .*2030-01-01 02:00:00 UTC", plan["lines"][0])
    assert not plan["refusals"] and hosts.has_lost_node()
    assert owners(hosts) == {"db": (LOST, 1), "wal": (LOST, 1)}


async def test_the_successor_gets_volumes_and_labels_and_the_node_goes(hosts):
    await hosts.constrain("app", "node.labels.disk == ssd")
    done = await hosts.run(json.loads(json.dumps(await hosts.plan(successors=NEW))), successors=NEW)
    assert owners(hosts) == {"db": ("host3", 2), "wal": ("host3", 2)}
    assert hosts.bench.store.view().get(Node, "host3").spec.labels == {"disk": "ssd"}
    assert not hosts.has_lost_node() and not done["waiting"]
    assert not (await hosts.plan(successors=NEW))["nodes"]


@pytest.mark.parametrize(
    ("before", "after"), [("node.hostname == HOST1", "node.hostname==host3"), (f"node.id=={LOST}", "node.id==host3")]
)
async def test_a_constraint_on_the_lost_host_follows_the_successor(hosts, before, after):
    await hosts.constrain("app", before)
    refusal = (await hosts.plan())["refusals"][0]
    assert "no other node" in refusal and "replace_node.yml -e swarm_node=host1" in refusal
    await hosts.run(successors=NEW)
    assert hosts.constraints("app") == [after] and owners(hosts)["db"] == ("host3", 2)


async def keep_away(hosts, constraint):
    template = {"ContainerSpec": {"Image": "x"}, "Placement": {"Constraints": [constraint]}}
    spec = {"Name": "away", "TaskTemplate": template, "Mode": {"Replicated": {"Replicas": 0}}}
    await hosts.bench.call("POST", "/services/create", spec)


@pytest.mark.parametrize(
    ("before", "after"), [("node.hostname != HOST1", "node.hostname!=host3"), (f"node.id!={LOST}", "node.id!=host3")]
)
async def test_a_service_that_avoided_the_lost_host_avoids_its_successor(hosts, before, after):
    await keep_away(hosts, before)
    assert (
        f"Service away ({before}) is excluded from the host that replaces host1."
        in (await hosts.plan(successors=NEW))["lines"]
    )
    await hosts.run(successors=NEW)
    assert hosts.constraints("away") == [after]


async def test_a_service_may_stay_on_the_successor_of_several_hosts(hosts):
    await keep_away(hosts, "node.hostname!=host1")
    other = Node(id="other", spec=NodeSpec(role="worker"), status=NodeStatus(state="down"))
    await hosts.bench.store.update(lambda tx: tx.create(other))
    merging = Recovery(hosts, [LOST, "other"], successors={**NEW, "other": "host3"}, timeout=3)
    await asyncio.to_thread(merging.run)
    assert hosts.constraints("away") == ["node.hostname!=host1"]
    assert re.search(r"service away .*excluded.* host1.* host3", merging.warnings[0])


async def test_it_continues_after_an_interruption_at_any_write(hosts):
    await hosts.constrain("app", "node.hostname==host1")
    writes = 0
    while hosts.has_lost_node():
        writes += 1
        hosts.writes_left = writes
        with pytest.raises(Interrupted):
            await hosts.run(successors=NEW)
    assert writes > 3 and owners(hosts) == {"db": ("host3", 2), "wal": ("host3", 2)}


async def test_a_volume_without_a_backup_stops_everything_and_never_starts_empty(hosts):
    hosts.bench.snapshots["wal"].clear()
    with pytest.raises(ClientError, match=r"volume wal .*no backup"):
        await hosts.run(successors=NEW)
    assert owners(hosts) == {"db": (LOST, 1), "wal": (LOST, 1)} and hosts.has_lost_node()
    assert not hosts.bench.store.view().get(Node, "host3").spec.labels
    done = await hosts.run(successors=NEW, abandon=True)
    assert owners(hosts) == {"db": ("host3", 2), "wal": (LOST, 1)} and not hosts.has_lost_node()
    assert done["waiting"] == ["wal"] and done["services"] == ["app"]


async def test_consent_to_abandon_volumes_ends_with_a_refused_removal(hosts, monkeypatch):
    def refuse(path, **_query):
        raise ApiError(f"DELETE {path}", 400, "the node is not down")

    hosts.bench.snapshots["wal"].clear()
    monkeypatch.setattr(hosts, "delete", refuse)
    with pytest.raises(ClientError, match="not down"):
        await hosts.run(successors=NEW, abandon=True)
    assert "swarm.volumes" not in hosts.bench.store.view().get(Node, LOST).spec.labels


async def test_a_repository_that_cannot_be_read_stops_it(hosts):
    hosts.error = "connection refused"
    with pytest.raises(ClientError, match=r"backups .*read.*connection refused"):
        await hosts.run()
    assert hosts.has_lost_node()


async def test_no_volume_gets_older_data_than_the_plan_has_shown(hosts):
    newest = hosts.bench.snapshots["db"][0]
    agreed = await hosts.plan()
    hosts.bench.snapshots["db"][:] = [replace(newest, id="a" * 64, time="2029-01-01T00:00:00Z")]
    with pytest.raises(ClientError, match=r"volume db cannot .*2030-01-01"):
        await hosts.run(agreed)
    assert owners(hosts) == {"db": (LOST, 1), "wal": (LOST, 1)}


async def test_a_node_that_is_up_stays(hosts, monkeypatch):
    monkeypatch.setattr(recovery, "PATIENCE", 0)
    await hosts.bench.power(LOST, "ready")
    with pytest.raises(ClientError, match=r"host1 .*not down"):
        await hosts.run()


async def test_data_on_the_successor_is_not_replaced_by_a_backup(hosts):
    report = VolumeReport(volumes=[Found("db", size=5), Found("wal", size=5)])
    await hosts.bench.store.update(lambda tx: tx.create(HostVolumes(id="host3", report=report)))
    with pytest.raises(ClientError, match=r"host3 .*volume db.*adopt.*\nhost3 .*volume wal"):
        await hosts.run(successors=NEW)
    assert owners(hosts) == {"db": (LOST, 1), "wal": (LOST, 1)}


async def test_a_successor_with_the_lost_nodes_disk_keeps_its_data(hosts):
    found = [Found(name, size=5, marker=Marker(name, 1, MarkerState.OPEN)) for name in ("db", "wal")]
    await hosts.bench.store.update(lambda tx: tx.create(HostVolumes(id="host3", report=VolumeReport(volumes=found))))
    done = await hosts.run(successors=NEW)
    assert done["lines"][:2] == [f"Volume {name} is on host3, with the data that host3 has." for name in ("db", "wal")]
    assert not any("are lost" in line for line in done["plan"]["lines"])
    assert owners(hosts) == {"db": ("host3", 2), "wal": ("host3", 2)} and not hosts.has_lost_node()


async def test_a_refusal_names_the_drained_host_that_could_take_the_volume(hosts):
    await hosts.bench.power("host3", "down")
    await hosts.bench.change(Node, "host2", spec=NodeSpec(role="worker", availability="drain"))
    refusal = (await hosts.plan())["refusals"][0]
    assert re.search(r"host2 .*drained", refusal)
    assert "drain.yml -e swarm_node=host2 -e swarm_availability=active" in refusal


async def test_a_dump_gets_no_advice_about_hosts(hosts):
    await hosts.constrain("app", "node.hostname==host1")
    hosts.bench.snapshots["db"][:] = [replace(hosts.bench.snapshots["db"][0], dump=True)]
    refusal = (await hosts.plan())["refusals"][0]
    assert "dump" in refusal and "replace_node" not in refusal


async def test_a_service_does_not_follow_without_its_unmanaged_data(hosts):
    mounts = [
        {"Type": "bind", "Source": "/srv/files", "Target": "/files"},
        {"Type": "bind", "Source": "/etc/localtime", "Target": "/etc/localtime", "ReadOnly": True},
        {"Type": "volume", "Source": "cache", "Target": "/cache"},
    ]
    template = {
        "ContainerSpec": {"Image": "x", "Mounts": mounts},
        "Placement": {"Constraints": ["node.labels.disk==ssd"]},
    }
    await hosts.bench.call("POST", "/services/create", {"Name": "files", "TaskTemplate": template})
    [refusal, _advice] = (await hosts.plan(successors=NEW))["refusals"]
    assert "service files" in refusal and "folder /srv/files" in refusal and "volume cache" in refusal
    assert "files cannot run until you change its constraint" in " ".join((await hosts.plan())["lines"])


async def test_the_volumes_of_a_removed_node_are_recovered(hosts):
    await hosts.bench.store.update(lambda tx: tx.delete(Node, LOST))
    await hosts.run()
    assert LOST not in [owner for owner, _generation in owners(hosts).values()]


def test_only_projects_whose_present_images_are_gone_need_a_deployment():
    services = [
        {"Spec": {"Name": name, "Labels": {"com.docker.stack.namespace": name.partition("_")[0]}}}
        for name in ("shop_web", "blog_web")
    ]
    images = [
        {"State": "missing", "Services": ["shop_web"]},
        {"State": "missing", "Services": []},
        {"State": "exposed", "Services": ["blog_web"]},
    ]
    assert recovery_plan.list_projects(recovery_plan.find_imageless_services(images, services)) == ["shop"]


async def test_a_report_without_a_quorum_knows_what_the_survivors_lack(hosts):
    def at_risk():
        view = hosts.bench.store.view()
        return quorum.at_risk(view, view.get(Volume, "db"), {LOST})

    assert (at_risk().constraints, at_risk().last_time) == ([], "")
    await hosts.constrain("app", "node.labels.disk==ssd")
    last = replace(hosts.bench.state().last, hostname="host1")
    await hosts.bench.change(BackupState, "db", last=last, snapshots=[last])
    found = at_risk()
    assert (found.constraints, found.backup) == (["node.labels.disk==ssd"], "")
    assert (found.last_time, found.last_hosts) == (last.time, ["host1"])


@pytest.mark.parametrize(("error", "said"), [("", "A new state backup"), ("disk full", "backup failed: disk full")])
async def test_the_state_is_backed_up_without_the_lost_node(hosts, monkeypatch, error, said):
    bench, finish = hosts.bench, hosts.bench.finish
    await bench.store.update(lambda tx: levels.raise_to(tx, 4))
    await bench.change(Node, "host2", manager_status=ManagerStatus())
    await bench.call("POST", "/secrets/create", {"Name": "key", "Data": base64.b64encode(b"long enough").decode()})
    await bench.plan_state(repository="/mnt/state")
    bench.snapshots["_state"] = []
    monkeypatch.setattr(bench, "finish", lambda host, **_: finish(host, error="" if hosts.has_lost_node() else error))
    assert said in "\n".join((await hosts.run(successors=NEW))["lines"])
    assert (bench.state("_state").last is None) == bool(error)
