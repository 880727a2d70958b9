"""Fixtures: a front door with a fake engine behind it, and a real Docker Swarm to compare with."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from tests.support.waiting import eventually
from tests.unit.api.keyed_kit import Keyed, open_keyed
from tests.unit.api.kit import Door, HttpEngine, http_engine, open_door


@pytest.fixture
async def engine(tmp_path: Path) -> AsyncIterator[HttpEngine]:
    async with http_engine(tmp_path / "engine.sock") as engine:
        yield engine


@pytest.fixture
async def door(engine: HttpEngine, tmp_path: Path) -> AsyncIterator[Door]:
    """A front door on a host that is not in a cluster."""
    async with open_door(tmp_path, tmp_path / "engine.sock") as door:
        yield door


@pytest.fixture
async def swarm(door: Door) -> Door:
    """A front door on the only manager of a cluster."""
    assert (await door.call("POST", "/swarm/init", {}))[0] == 200
    return door


@pytest.fixture
async def keyed(swarm: Door) -> AsyncIterator[Keyed]:
    """The listener for access keys on that manager."""
    async with open_keyed(swarm) as keyed:
        yield keyed


ADDRESS = "10.200.0.1"
START = """
ip link set lo up && ip address add {address}/24 dev lo
exec dockerd --data-root {home}/data --exec-root {home}/exec --pidfile {home}/pid --host unix://{home}/docker.sock \
    --bridge=none --iptables=false --ip-masq=false --storage-driver vfs
"""


@pytest.fixture(scope="module")
def real_swarm(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Start a second dockerd in swarm mode, in its own namespaces, and yield its socket."""
    if not all(shutil.which(program) for program in ("dockerd", "docker", "unshare", "ip")):
        pytest.skip("needs dockerd, docker, unshare and ip")
    if subprocess.run(["unshare", "--net", "--mount", "true"], capture_output=True, check=False).returncode != 0:
        pytest.skip("needs the right to make namespaces")
    home = tmp_path_factory.mktemp("swarm")
    script = START.format(address=ADDRESS, home=home)
    with (home / "log").open("wb") as log:
        engine = subprocess.Popen(["unshare", "--net", "--mount", "sh", "-c", script], stdout=log, stderr=log)
    try:
        docker = ["docker", "--host", f"unix://{home}/docker.sock"]
        init = [*docker, "swarm", "init", "--advertise-addr", ADDRESS, "--listen-addr", ADDRESS]

        def answers() -> bool:
            said = f"dockerd did not start:\n{(home / 'log').read_text()[-2000:]}"
            if engine.poll() is not None:
                pytest.fail(said)
            asked = subprocess.run([*docker, "version"], capture_output=True, check=False, timeout=120)
            assert asked.returncode == 0, said
            return True

        eventually(answers, 120, 0.02)
        subprocess.run(init, capture_output=True, check=True, timeout=60)
        yield home / "docker.sock"
    finally:
        engine.terminate()
        try:
            engine.wait(20)
        except subprocess.TimeoutExpired:
            engine.kill()
            engine.wait()
