"""A manager that works for a long time: the real store, raft log, leader and API handlers, with simulated hosts.

Each day has deployments, runs of a job, nightly backups, a preview and a short-lived stack. Between two events the
clock leaps, so each periodic loop runs once instead of every few seconds. Requests follow those of `swarm deploy` and
`swarm down`. No router reports, so no check of answers runs.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import gc
import hashlib
import json
import random
import sys
import time
import types
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest.mock import patch

from msgspec.structs import replace

from swarm_agent.api.calls import handle
from swarm_agent.api.message import Request
from swarm_agent.manager import history
from swarm_agent.manager.control import levels
from swarm_agent.manager.control.cluster import complete_spec
from swarm_agent.manager.counts import Counts
from swarm_agent.manager.leader import Leader
from swarm_agent.model.backup.backup_messages import BackupOrders, BackupReport, JobProgress, Part, PartResult
from swarm_agent.model.backup.backups import JobAction, Snapshot
from swarm_agent.model.image.image_copies import LOCAL, ImageOrders, ImageReport, ObservedImage, stamp_of
from swarm_agent.model.kinds import KINDS
from swarm_agent.model.levels import CURRENT
from swarm_agent.model.objects import ManagerStatus, Node, Service, Task
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.specs import DispatcherConfig, NodeSpec, SwarmSpec
from swarm_agent.model.stack.releases import Release
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND, rfc3339
from swarm_agent.raft.driver import RaftNode
from swarm_agent.raft.files import OsFiles
from swarm_agent.raft.log import entry_size
from swarm_agent.raft.writing import DiskThread, Done
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx
from swarm_client.rules.preview_names import ROBOTS
from tests.support.waiting import until
from tests.unit.api.kit import Manager, first_objects

from .virtual_time import clock
from .volume_host import Host

DAY = 24 * 3600
KEPT_BACKUPS = 7
AGENT = "/swarm-agent/v1"


@dataclass(frozen=True)
class Load:
    """What happens in the cluster."""

    stacks: int = 3
    deployments: float = 5000 / 365  # in a day
    job_minutes: int = 360  # between two runs; a divisor of 60, or whole hours


class InlineDisk(DiskThread):
    """Writes in the event loop, because virtual time does not wait for a thread."""

    def __init__(self, name: str) -> None:
        self._loop, self._stopped = asyncio.get_running_loop(), False

    def submit(self, call: Callable[[], Any], done: Done) -> None:
        self._loop.call_soon(lambda: done(call(), None))

    async def stop(self) -> None:
        await asyncio.sleep(0)


class InlineRaft(RaftNode):
    WORKER = InlineDisk


class BusyHost(Host):
    """A host that also finishes jobs, makes backups and has all images. It acts only when it hears something."""

    def __init__(self, world: World, node_id: str) -> None:
        super().__init__(world, node_id, node_id)
        self.stop_takes = 0
        self.heard = asyncio.Event()
        self._repositories: dict[str, list[Snapshot]] = {}

    async def run(self) -> None:
        while True:
            self.heard.clear()
            while self.orders is not None and self._volume_step():
                self._talk()
            while self._task_step() or self._finish_job():
                self._talk()
            self._talk()
            self._states = {id_: status for id_, status in self._states.items() if id_ in self.tasks}
            self._told = {key: said for key, said in self._told.items() if key in self.tasks or key == "report"}
            self._stops.clear()
            await self.heard.wait()

    def hear(self, message: object) -> None:
        super().hear(message)
        if isinstance(message, BackupOrders):
            jobs = [JobProgress(id=it.id, results=list(map(self._back_up, it.parts))) for it in message.orders]
            self._say(BackupReport(jobs=jobs))
        elif isinstance(message, ImageOrders):
            found = {key: ObservedImage(f"sha256:{_digest(key)}", LOCAL) for key in message.needed}
            self._say(ImageReport(stamp=stamp_of(message.needed), found=found, spares=frozenset(message.keep)))
        self.heard.set()

    def _finish_job(self) -> bool:
        runs = [task for task in self.containers.values() if task.job_iteration is not None]
        return any(self._set(task, TaskState.COMPLETE) for task in runs)

    def _back_up(self, part: Part) -> PartResult:
        job, kept = part.job, self._repositories.setdefault(part.name, [])
        if job.action is not JobAction.BACKUP:
            return PartResult(volume_id=part.volume_id, snapshots=kept)
        if all(it.job != job.id for it in kept):
            new = Snapshot(id=_digest(job.id), time=job.started_at, size=1000, series=part.series, job=job.id)
            kept[:] = [replace(new, generation=job.generation, number=job.number, cause=job.cause), *kept]
            del kept[KEPT_BACKUPS:]
        return PartResult(volume_id=part.volume_id, snapshot=kept[0], snapshots=kept)


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


def _make_spec(stack: str, name: str, labels: dict[str, str], replicas: int = 1, **container: object) -> dict[str, Any]:
    template = {
        "ContainerSpec": {"Image": "app:1", "Labels": {STACK: stack}, "OomScoreAdj": 1000, **container},
        "Networks": [{"Target": f"{stack}_default", "Aliases": [name]}],
        "Resources": {"Limits": {"MemoryBytes": 2**28}},
    }
    return {
        "Name": f"{stack}_{name}",
        "Labels": {STACK: stack, **labels},
        "TaskTemplate": template,
        "Mode": {"Replicated": {"Replicas": replicas}},
        "UpdateConfig": {"Order": "start-first" if replicas > 1 else "stop-first", "Monitor": SECOND},
    }


class World:
    """`done` counts what has happened, as the store has seen it."""

    def __init__(self, load: Load) -> None:
        self.load, self.rng, self.day = load, random.Random(0), 0
        self.store = Store(clock=lambda: rfc3339(clock()))
        self.role = Manager(self.store)
        self.counts = Counts(self.store, lambda: True)
        self.hosts = [BusyHost(self, f"host{number}") for number in (1, 2, 3)]
        self.done = dict.fromkeys(("deployments", "job runs", "backups", "certificates", "previews"), 0)
        self.tasks: set[asyncio.Task[None]] = set()
        self._due = 0.0  # deployments
        self.store.subscribe(self._count)

    async def start(self, folder: Path) -> None:
        transport = types.SimpleNamespace()  # a sole member sends nothing
        self.raft = self.store.proposer = await InlineRaft.start(
            OsFiles(folder), 1, [bytes(32)], self.store, transport, rng=self.rng, bootstrap="192.0.2.1:2377"
        )
        await until(lambda: self.raft.is_leader)
        await self.store.update(self._create_cluster)
        self.leader = Leader(self.store, rng=self.rng, clock=clock, raft=self.raft, keys_settled=lambda *_: True)
        self.dispatcher = self.leader.dispatcher
        await self.leader.start()
        for host in self.hosts:
            self.spawn(host.run())
        await until(lambda: all(node.status.state == "ready" for node in self.store.view().all(Node)))
        for number in range(self.load.stacks):
            await self.deploy(f"site{number}", f"site{number}.test", backups=True)
        await self._create_job("site0")
        previews = {"Domain": "previews.test", "Limit": 5, "Lifetime": 3 * DAY, "Memory": 2**28}
        await self.call("POST", f"{AGENT}/preview-setups/site0", previews)

    def _create_cluster(self, tx: Tx) -> None:
        spec = complete_spec(SwarmSpec(dispatcher=DispatcherConfig(heartbeat_period=DAY * SECOND)))
        cluster, _, ingress = first_objects(spec)
        tx.create(replace(cluster, gossip_keys=[base64.b64encode(bytes(32)).decode()]))
        tx.create(ingress)
        levels.raise_to(tx, CURRENT)
        first, *others = (Node(id=it.node_id, spec=NodeSpec(role="worker", availability="active")) for it in self.hosts)
        manager = replace(first.spec, role="manager", labels={"swarm.http.router": "true"})
        status = ManagerStatus(leader=True, reachability="reachable", addr="192.0.2.1:2377")
        for node in (replace(first, spec=manager, manager_status=status, raft_id=1), *others):
            tx.create(node)

    def spawn(self, work: Any) -> None:
        self.tasks.add(asyncio.create_task(work))

    def _count(self, changes: list[Any]) -> None:
        for kind, old, new in (it for it in changes if it.new is not None):
            if kind is Task and new.status.state is TaskState.COMPLETE:
                self.done["job runs"] += old.status.state is not TaskState.COMPLETE
            elif kind.KIND == "volume backup":
                self.done["backups"] += old is not None and old.last != new.last
            elif kind.KIND == "certificate":
                self.done["certificates"] += new.chain != (old.chain if old else "")
            elif kind.KIND == "preview":
                self.done["previews"] += old is None

    # --- what users do -----------------------------------------------------------------------------------------------

    async def call(self, method: str, path: str, body: object = None, **query: str) -> Any:
        data = b"" if body is None else json.dumps(body).encode()
        headers = {"content-type": "application/json"}
        answer = await handle(self.role, Request(method=method, path=path, query=query, headers=headers, body=data))
        assert answer.status < 300, f"{method} {path}: {answer.body!r}"
        return json.loads(answer.body or "null")

    async def _list(self, kind: str, stack: str) -> list[Any]:
        return await self.call("GET", f"/{kind}", filters=json.dumps({"label": [f"{STACK}={stack}"]}))

    async def deploy(self, stack: str, host: str, *, backups: bool = False) -> None:
        """Deploy a new image, config and secret. The first deployment also creates a network and a database."""
        self.done["deployments"] += 1
        number, own = self.done["deployments"], {STACK: stack}
        if "--" not in stack:
            await self.call("POST", f"{AGENT}/variables/{stack}", {"Set": {"TAG": {"Data": str(number)}}})
        if not await self._list("services", stack):
            await self._create_database(stack, backups)
        mounted, steps = {}, []
        for kind in ("Config", "Secret"):
            name, step = f"{stack}_settings_v{number}", {"Kind": kind.lower()}
            outdated = [it for it in await self._list(f"{kind.lower()}s", stack) if "_v" in it["Spec"]["Name"]]
            steps += [step | {"Action": "remove", "Target": it["ID"]} for it in outdated]
            data = base64.b64encode(self.rng.randbytes(1000)).decode()
            steps.append(step | {"Action": "create", kind: {"Name": name, "Labels": own, "Data": data}})
            file = {"Name": f"/{kind.lower()}s", "UID": "0", "GID": "0", "Mode": 0o444}
            mounted[f"{kind}s"] = [{f"{kind}Name": name, "File": file}]
        route = {"swarm.http.host": host, "swarm.http.port": "80", f"swarm.http.header.{ROBOTS[0]}": ROBOTS[1]}
        env = [f"SETTING_{it}=a value of some length" for it in range(20)]
        web = _make_spec(
            stack, "web", route, 1 if "--" in stack else 2, Image=f"{stack}-web:{number}", Env=env, **mounted
        )
        steps.append({"Action": "declare", "Kind": "service", "Name": web["Name"], "Service": web})
        await self._release(stack, "stack-file", steps)
        assert self._is_deployed(web["Name"]) and history.of_stack(self.store.view(), stack)[-1].kept

    async def _release(self, stack: str, purpose: str, steps: list[Any]) -> None:
        id_ = self.rng.randbytes(20).hex()
        submission = {
            "ID": id_,
            "Stack": stack,
            "Purpose": purpose,
            "Entry": {"Commit": id_},
            "SeenEntry": max((it.number for it in history.of_stack(self.store.view(), stack)), default=0),
            "SeenServices": {it["ID"]: it["Version"]["Index"] for it in await self._list("services", stack)},
        }
        await self.call("POST", f"{AGENT}/releases", submission | {"Steps": steps, "Total": len(steps)})
        await until(lambda: not self.store.view().find(Release, open=stack), 300, 1, describe=self._describe_tasks)

    async def _create_database(self, stack: str, backups: bool) -> None:
        own, labels = {STACK: stack}, {"swarm.volumes": "managed"}
        network = {"Name": f"{stack}_default", "Driver": "overlay", "Labels": own}
        await self.call("POST", "/networks/create", network)
        if backups:
            password = {"Name": f"{stack}_backup", "Labels": own, "Data": base64.b64encode(b"a password").decode()}
            await self.call("POST", "/secrets/create", password)
            plan = {"repository": "/backups", "password": "backup", "schedule": "@daily"}
            labels |= {f"swarm.backup.{key}": text for key, text in plan.items()}
        mount = {"Type": "volume", "Source": f"{stack}_data", "Target": "/data", "VolumeOptions": {"Labels": own}}
        await self.call("POST", "/services/create", _make_spec(stack, "db", labels, Mounts=[mount]))

    async def _create_job(self, stack: str) -> None:
        hours, minutes = divmod(self.load.job_minutes, 60)
        cron = f"0 */{hours} * * *" if hours else f"*/{minutes} * * * *"
        job = _make_spec(stack, "job", {"swarm.job.cron": cron}) | {"Mode": {"ReplicatedJob": {}}, "UpdateConfig": None}
        await self.call("POST", "/services/create", job)

    def _is_deployed(self, name: str) -> bool:
        view = self.store.view()
        service = view.by_name(Service, name)
        tasks = [it for it in view.find(Task, service_id=service.id) if it.spec_version == service.spec_version]
        wanted = service.spec.mode.replicated.replicas
        is_updating = service.update_status is not None and service.update_status.state != "completed"
        return not is_updating and sum(it.status.state is TaskState.RUNNING for it in tasks) == wanted

    def _describe_tasks(self) -> str:
        return "\n".join(f"{it.name} {it.desired_state} {it.status}" for it in self.store.view().all(Task))

    async def remove(self, stack: str, *, forget: bool) -> None:
        """Take a stack down, and delete its volume."""
        steps = [
            {"Action": "remove", "Kind": kind, "Name": found["Spec"]["Name"], "Target": found["ID"]}
            for kind in ("service", "config", "secret")
            for found in await self._list(f"{kind}s", stack)
        ]
        await self._release(stack, "remove", steps)
        await asyncio.sleep(1)
        await self.call("DELETE", f"/networks/{stack}_default")
        await self.call("DELETE", f"{AGENT}/volumes/{stack}_data")
        if forget:
            await self.call("DELETE", f"{AGENT}/deployments", stack=stack)

    async def live_a_day(self) -> None:
        """The preview expires by itself. Every second short-lived stack leaves its history behind."""
        loop, steps = asyncio.get_running_loop(), DAY // 60 // self.load.job_minutes
        self.day += 1
        branch, trial = f"branch{self.day}", f"trial{self.day}"
        request = {"Project": "site0", "Branch": branch, "Hosts": [f"{branch}.previews.test"]}
        await self.call("POST", f"{AGENT}/previews", request)
        await self.deploy(f"site0--{branch}", f"{branch}.previews.test")
        await self.deploy(trial, f"{trial}.test")
        for step in range(1, steps + 1):
            self._due += max(self.load.deployments - 2, 0) / steps
            while self._due >= 1:
                self._due -= 1
                stack = f"site{self.done['deployments'] % self.load.stacks}"
                await self.deploy(stack, f"{stack}.test")
            loop.leap_to((self.day - 1 + step / steps) * DAY + 30)
            self.hosts[step % 3].heard.set()
            await asyncio.sleep(0.5)
        await self.remove(trial, forget=self.day % 2 == 0)

    # --- measurements ------------------------------------------------------------------------------------------------

    def count_objects(self) -> dict[str, int]:
        return {kind.KIND: self.store.view().count(kind) for kind in KINDS}

    def measure_snapshot(self) -> int:
        return sum(map(len, self.store.snapshot()))

    def measure_log(self) -> int:
        """Return the bytes of the raft log in memory."""
        log = self.raft.core.log
        return sum(map(entry_size, log.slice(log.first, log.last)))

    def measure_heap(self) -> int:
        """Return the bytes of all objects that the manager or a task of the event loop holds, without the raft log."""
        code = (type, types.ModuleType, types.CodeType, types.BuiltinFunctionType)
        outside = (self, self.raft.core.log, asyncio.get_running_loop(), asyncio.current_task(), *self.hosts)
        seen = {*map(id, outside), *(id(vars(it)) for it in sys.modules.values() if hasattr(it, "__dict__"))}
        found, size = [self.leader, self.role, self.counts, *asyncio.all_tasks()], 0
        while found:
            obj = found.pop()
            if id(obj) not in seen and not isinstance(obj, code):
                seen.add(id(obj))
                size += sys.getsizeof(obj)
                found += gc.get_referents(obj)
        return size


@contextlib.asynccontextmanager
async def open_world(folder: Path, load: Load) -> AsyncIterator[World]:
    """Yield a cluster with its stacks. `folder` gets the raft log and the snapshots."""
    with patch.object(time, "time_ns", clock):
        world = World(load)
        try:
            await world.start(folder)
            yield world
        finally:
            await world.leader.stop()
            for task in world.tasks:
                task.cancel()
            await world.raft.stop()
