"""A task and real Compose never write to the same data. One real engine and worker; the test plays the leader.

COMPOSE_PROGRAM names another Compose to try.
"""

import asyncio
import json
import os
import subprocess

import pytest

from swarm_agent.api import surveys
from swarm_agent.api.engine_queries import EngineClient
from swarm_agent.api.surveys import SurveyQuestion, survey_host
from swarm_agent.model.objects import VolumeClaim
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.specs import Mount
from swarm_agent.model.states import TaskState
from swarm_agent.model.volume.volume_messages import Disposal, Dispose, ForeignWriter
from swarm_agent.volumes.foreign import watch
from swarm_agent.volumes.foreign.containers import RESERVED_FOR, list_containers
from tests.support import programs
from tests.support.private_engine import PrivateEngine, missing
from tests.support.volume_hosts import VolumeHost
from tests.support.waiting import eventually
from tests.support.workerkit import Bench, make_task, wanting

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing() or "-")

IMAGE = "127.0.0.1:1/tiny:1"  # the worker tries to pull it
SERVER = ["sh", "-c", "hostname >> /data/writers; exec sleep 1000"]
HABITS = (
    *("up -d", "up -d db", "up -d --force-recreate", "up -d --remove-orphans", "start"),
    *("restart", "run -d app", "down --remove-orphans", "up -d", "down -v", "up -d"),
)


class Server:
    """A host with one Compose project, and a task that can replace its `db`."""

    def __init__(self, host, bench, name):
        self.host, self.bench, self.name, self.volume = host, bench, name, f"{name}_data"
        self.version = "5.5.1"
        self.write()

    def write(self, **db):
        common = {"image": IMAGE, "stop_signal": "SIGKILL", "restart": "always"}
        services = {
            "db": {**common, "command": SERVER, "volumes": ["data:/data"], **db},
            "app": {**common, "depends_on": ["db"]},
        }
        (self.bench.folder / "compose.yaml").write_text(json.dumps({"services": services, "volumes": {"data": {}}}))

    async def compose(self, line):
        spec, cached = f"docker-compose={self.version}", f"docker-compose-{self.version}"
        program = os.environ.get("COMPOSE_PROGRAM") or programs.from_conda_forge("docker-compose", spec, cached)
        variables = os.environ | {"DOCKER_HOST": f"unix://{self.host.engine.socket}"}
        options = {"cwd": self.bench.folder, "env": variables, "stdin": subprocess.DEVNULL}
        print(f"$ compose {line}", flush=True)
        done = await asyncio.to_thread(subprocess.run, [program, "-p", self.name, *line.split()], **options)
        return done.returncode == 0

    async def docker(self, line, *more):
        return await asyncio.to_thread(self.host.engine.docker, *line.split(), *more)

    async def lists(self, condition, fact, *options):
        """Wait until the names of the running containers with this filter are as `fact` wants them."""
        command = ("ps", "--format={{.Names}}", f"--filter={condition}", *options)
        await asyncio.to_thread(eventually, lambda: fact(self.host.engine.docker(*command).split()))

    async def reserves(self, fact=bool):
        await self.lists(f"label={RESERVED_FOR}", fact, "--all")

    async def assign(self, mount=None):
        self.own = await self.host.create(self.volume)
        claims = [] if mount else [VolumeClaim(name=self.volume, id=self.own.id, generation=1)]
        mounts = [mount or Mount(type="volume", source=self.volume, target="/data")]
        self.task = make_task(
            f"{self.name}_db", image=IMAGE, args=SERVER, mounts=mounts, claims=claims, labels={STACK: self.name}
        )
        self.bench.assign(self.task)

    async def runs(self):
        await self.bench.seen.state(self.task, TaskState.RUNNING)

    async def waits(self, words):
        seen = self.bench.seen
        await seen.until(lambda: words in getattr(seen.statuses.get(self.task.id), "err", ""), words)
        assert self.bench.inspect(self.task, "{{.State.Status}}") == "created"

    async def move_by_hand(self):
        assert await self.compose("up -d") and await self.compose("down")
        await self.assign()
        await self.runs()
        await self.reserves()

    def count_starts(self):
        return len((self.host.data(self.volume) / "writers").read_text().split())


@pytest.fixture(scope="module")
def engine():
    private = PrivateEngine()
    try:
        private.start()
        private.load_image(IMAGE)
        yield private
    finally:
        private.close()


@pytest.fixture
async def server(engine, tmp_path):
    host = VolumeHost("host1", engine, "127.0.0.1")
    await host.start()
    bench = Bench(engine, tmp_path, volumes=host.local_volumes)
    await bench.start()
    yield Server(host, bench, f"shop{os.urandom(3).hex()}")
    await bench.stop()
    await host.stop()
    assert not engine.docker("ps", "-aq", f"--filter=label={RESERVED_FOR}"), "a host that leaves releases all names"
    engine.remove_containers()


@pytest.mark.parametrize("version", ["2.27.2", "5.5.1"])
async def test_no_habit_reaches_the_data_even_without_the_agent(server, version):
    server.version = version
    await server.move_by_hand()
    await server.docker("system prune --force --volumes")
    await server.reserves(lambda names: f"{server.name}-db-1" in names)
    await server.host.stop(leave=False)
    for line in HABITS:
        assert not (await server.compose(line) and line.startswith("up")), line
        assert server.count_starts() == 2, line
    await server.host.start()


async def test_a_name_stays_reserved_until_the_service_is_gone(server):
    await server.move_by_hand()
    await server.docker(f"rm --force {server.name}-db-1")
    await server.reserves(lambda names: f"{server.name}-db-1" in names)
    server.bench.assign(wanting(server.task, TaskState.SHUTDOWN))
    await server.bench.seen.state(server.task, TaskState.SHUTDOWN)
    assert not await server.compose("up -d")
    server.bench.assign()
    await server.reserves(lambda names: not names)
    await server.compose("down -v")
    assert server.count_starts() == 2
    assert await server.compose("up -d")


@pytest.mark.parametrize("kind", ["volume", "bind"])
async def test_a_task_waits_for_its_copy_and_then_takes_its_name(server, tmp_path, kind):
    source = server.volume if kind == "volume" else str(tmp_path)
    server.write(container_name="store", command="sleep 999", volumes=[f"{'data' if kind == 'volume' else source}:/x"])
    assert await server.compose("up -d")
    await server.assign(Mount(type=kind, source=source, target="/data"))
    await server.waits("store runs")
    await server.compose("stop")
    await server.waits("store will start at the next boot")
    await server.docker("update --restart no store")
    await server.runs()
    await server.docker("rm store")
    await server.reserves(lambda names: "store" in names)
    assert not await server.compose("up -d")


async def test_compose_does_not_return_to_a_folder_whose_data_was_copied(server, tmp_path):
    server.write(volumes=[f"{tmp_path}:/data"])
    assert await server.compose("up -d") and await server.compose("stop")
    await server.assign()
    await server.runs()
    await server.compose("down")
    await server.reserves()
    assert not await server.compose("up -d")


async def test_a_copy_under_an_unknown_name_is_ended(server):
    server.write(container_name="store")
    await server.move_by_hand()
    for line in ("up -d", "run -d db"):
        await server.compose(line)
        await server.lists(f"volume={server.volume}", lambda names: names == [server.task.name])
    await server.reserves(lambda names: "store" in names)


async def test_a_stopped_copy_is_reported_and_is_killed_when_it_starts(server):
    server.write(container_name="store", restart="unless-stopped")
    assert await server.compose("up -d") and await server.compose("stop")
    await server.assign()
    await server.runs()
    await server.host.found(server.volume, lambda it: it.writers == [ForeignWriter("store", is_copy=True)])
    await server.compose("start")
    await server.lists(f"volume={server.volume}", lambda names: names == [server.task.name])
    assert await server.docker("inspect --format={{.State.Status}} store") == "exited"


async def test_a_plain_container_with_the_same_program_is_a_copy(server):
    await server.docker(f"run -d --name twin -v {server.volume}:/data {IMAGE}", *SERVER)
    await server.assign()
    await server.waits("twin runs")
    await server.host.found(server.volume, lambda it: it.writers == [ForeignWriter("twin", is_copy=True, runs=True)])


async def test_a_sidecar_and_a_repair_keep_working_and_only_a_lasting_writer_is_named(server, monkeypatch):
    monkeypatch.setattr(watch, "LASTING", 1.0)
    await server.docker(f"run -d --name backup -v {server.volume}:/data {IMAGE}")
    await server.docker(f"run -d --name reader -v {server.volume}:/data:ro {IMAGE}")
    await server.assign()
    await server.runs()
    await server.docker(f"run --rm -v {server.volume}:/data {IMAGE} touch /data/repaired")
    await server.host.found(server.volume, lambda it: it.writers == [ForeignWriter("backup", runs=True)])
    await server.docker("kill backup")
    await server.host.found(server.volume, lambda it: not it.writers)
    assert not await server.docker(f"ps -aq --filter=label={RESERVED_FOR}")


async def test_a_writer_is_named_on_a_host_that_the_data_has_left(server, monkeypatch):
    monkeypatch.setattr(watch, "LASTING", 1.0)
    own = await server.host.create(server.volume)
    server.host.order(dispose=[Dispose(name=own.name, id=own.id, generation=2, how=Disposal.RETIRE)])
    await server.host.found(server.volume, lambda it: not it.exists)
    assert await server.compose("up -d")
    await server.host.found(server.volume, lambda it: it.writers)


async def test_the_survey_knows_which_containers_the_engine_starts_at_boot(engine):
    engine.docker("network", "create", "gone")
    cases = {f"policy-{it}": [f"--restart={it}"] for it in ("no", "always", "unless-stopped", "on-failure")}
    cases["no-network"] = ["--restart=always", "--network=gone"]
    for name, options in cases.items():
        engine.docker("run", "-d", "--stop-signal=KILL", "-v=boot:/data", f"--name={name}", *options, IMAGE)
    engine.docker("create", "-v=boot:/data", "--name=never-started", "--restart=always", IMAGE)
    engine.docker("stop", *cases)
    engine.docker("network", "rm", "gone")
    async with EngineClient(str(engine.socket)) as client:
        found = (await survey_host(client, SurveyQuestion("shop", frozenset({"boot"})), ())).containers
    engine.stop()
    engine.start()
    started = engine.docker("ps", "--format={{.Names}}").split()
    engine.remove_containers()
    assert len(found) == len(cases) + 1
    assert [it.name for it in found if it.starts_at_boot] == sorted(started)


async def test_the_survey_reads_no_container_of_another_stack_and_misses_none(engine, monkeypatch, tmp_path):
    cases = {
        "by-volume": ["-v=wanted:/data"],
        "by-folder": [f"-v={tmp_path}:/data"],
        "by-port": ["-p=8001:80"],
        "by-address": ["-p=127.0.0.1:8002:53/udp"],
        "by-project": ["-l=com.docker.compose.project=shop", "-l=com.docker.compose.oneoff=False"],
        "reserved": [f"-l={RESERVED_FOR}=shop/db"],
        "unrelated": [f"-l={STACK}=other", "-v=other:/data", "-p=8003:8001"],
    }
    for name, options in cases.items():
        engine.docker("run", "-d", "--stop-signal=KILL", f"--name={name}", *options, IMAGE)
    question = SurveyQuestion("shop", frozenset({"wanted", str(tmp_path)}), frozenset({"8001/tcp", "8002/udp"}))
    async with EngineClient(str(engine.socket)) as client:
        read, found = await surveys._list_concerned(client, question), await survey_host(client, question, ())
        monkeypatch.setattr(surveys, "_list_concerned", lambda engine, _question: list_containers(engine))
        among_all = await survey_host(client, question, ())
    engine.remove_containers()
    assert {it.name for it in read} == cases.keys() - {"unrelated"}
    assert found == among_all and len(found.containers) == 5 and found.reserved == ["reserved"]
