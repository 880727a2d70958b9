"""The leader's side of backups: the real API, store and loop. The tests move the clock and play the hosts."""

import base64
import json
import random

from msgspec.structs import replace

from swarm_agent.api.calls import handle
from swarm_agent.api.message import Request
from swarm_agent.manager.backups.health import assess_backups
from swarm_agent.manager.backups.loop import BackupLoop
from swarm_agent.manager.backups.orders import build_orders
from swarm_agent.manager.feeds import HostReports
from swarm_agent.manager.volumes import records
from swarm_agent.model.backup.backup_messages import BackupReport, JobProgress, PartResult
from swarm_agent.model.backup.backups import BackupState, Snapshot
from swarm_agent.model.objects import AgentDescription, Cluster, Node, NodeDescription, NodeStatus
from swarm_agent.model.specs import NodeSpec
from swarm_agent.model.times import SECOND, parse_rfc3339, rfc3339
from swarm_agent.model.volume.volumes import Volume, VolumeState
from swarm_client.rules.levels import OLDEST
from tests.memory_store import memory_store
from tests.unit.api.kit import Manager

MINUTE, HOUR = 60 * SECOND, 3600 * SECOND
V1 = "/swarm-agent/v1"


class Bench:
    """Three nodes. The volumes `db` and `wal` are on host1."""

    def __init__(self):
        self.now = parse_rfc3339("2030-01-01T02:00:00Z")
        self.store = memory_store(clock=lambda: rfc3339(self.now))
        self.snapshots = {"db": [], "wal": []}
        self.new_leader()

    def new_leader(self):
        self.reports = HostReports()
        self.loop = BackupLoop(
            self.store, self.reports, clock=lambda: self.now, rng=random.Random(self.store.view().index)
        )

    async def call(self, method, path, body=None, status=200):
        path, _, query = path.partition("?")
        query = dict([query.split("=")]) if query else {}
        headers = {"content-type": "application/json"}
        request = Request(method=method, path=path, query=query, headers=headers, body=json.dumps(body or {}).encode())
        response = await handle(Manager(self.store), request)
        assert response.status == status if status >= 400 else response.status // 100 == 2, response.body
        await self.loop.reconcile()
        answer = json.loads(response.body or "{}")
        return answer["message"] if status >= 400 else answer

    async def service(self, *names, name="app", status=200, **backup):
        labels = {"repository": "/mnt/backups", "password": "password", **backup}
        labels = {"swarm.volumes": "managed", **{f"swarm.backup.{key}": text for key, text in labels.items()}}
        mounts = [{"Type": "volume", "Source": volume, "Target": f"/{volume}"} for volume in names]
        spec = {"Name": name, "Labels": labels, "TaskTemplate": {"ContainerSpec": {"Image": "x", "Mounts": mounts}}}
        return await self.call("POST", "/services/create", spec, status)

    async def plan_state(self, status=200, **backup):
        labels = {"repository": "cluster", "password": "key", **backup}
        labels = {f"swarm.backup.{key}": text for key, text in labels.items()}
        return await self.call("POST", f"{V1}/state-backups", {"Labels": labels}, status)

    async def wait(self, nanoseconds):
        self.now += nanoseconds
        await self.loop.reconcile()

    async def change(self, kind, id_, **fields):
        await self.store.update(lambda tx: tx.update(replace(tx.get(kind, id_), **fields)))
        await self.loop.reconcile()

    async def power(self, host, state):
        await self.change(Node, host, status=NodeStatus(state=state))

    def volume(self, name="db"):
        return records.find_volume(self.store.view(), name)

    def state(self, name="db"):
        return self.store.view().get(BackupState, name)

    def health(self):
        return assess_backups(self.store.view(), "db", self.now)

    def orders(self, host="host1"):
        view = self.store.view()
        return build_orders(view, view.get(Node, host)).orders

    async def finish(self, host="host1", error="", sender=None, on_host=False):
        (order,) = self.orders(host)
        results = []
        for part in order.parts:
            written = None
            if part.job.action == "backup" and not error:
                written = Snapshot(
                    id=random.Random(order.id + part.name).randbytes(32).hex(), time=rfc3339(self.now),
                    dump=bool(part.plan.command), series=part.series, generation=part.job.generation, job=order.id,
                    number=part.job.number, cause=part.job.cause,
                )  # fmt: skip
                self.snapshots[part.name].insert(0, written)
            listed = list(self.snapshots[part.name])
            results.append(
                PartResult(volume_id=part.volume_id, error=error, snapshot=written, snapshots=listed, on_host=on_host)
            )
        self.reports.add(sender or host, BackupReport(jobs=[JobProgress(id=order.id, results=results)]))
        await self.loop.reconcile()

    async def backed_up(self, *names, **backup):
        await self.service(*names, **backup)
        await self.call("POST", f"{V1}/volumes/db/backups")
        await self.finish()

    async def restore(self, name="db", status=200, **request):
        return await self.call("POST", f"{V1}/volumes/{name}/restore", request, status)


async def new_bench(kind=Bench):
    def fill(tx):
        tx.create(Cluster(id="cluster"))
        for name in ("host1", "host2", "host3"):
            about = NodeDescription(hostname=name, agent=AgentDescription(feature_level=OLDEST))
            spec = NodeSpec(availability="active")
            tx.create(Node(id=name, spec=spec, description=about, status=NodeStatus(state="ready")))
        for name in ("db", "wal"):
            tx.create(
                Volume(id=name, name=name, state=VolumeState.READY, node_id="host1", hostname="host1", generation=1)
            )

    bench = kind()
    await bench.store.update(fill)
    await bench.call("POST", "/secrets/create", {"Name": "password", "Data": base64.b64encode(b"hunter2").decode()})
    return bench
