"""The containers that hold volumes and images must not delay a shutdown. They run in a real engine here."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator

import pytest

from swarm_agent.volumes.engine_volumes import HOLDER_LABEL
from swarm_agent.volumes.holder import Holder, sleeper
from swarm_agent.worker.content import HOLDS, ContentCopies
from swarm_agent.worker.engine_calls import Engine
from tests.support.private_engine import IMAGE, PrivateEngine, missing
from tests.support.waiting import eventually

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing())

BEFORE_0_7 = {"Cmd": ["/bin/sleep", "infinity"]}


@pytest.fixture(scope="module")
def daemon() -> Iterator[PrivateEngine]:
    private = PrivateEngine()
    try:
        private.start()
        private.load_image()
        yield private
    finally:
        private.close()


@pytest.fixture
async def engine(daemon: PrivateEngine) -> AsyncIterator[Engine]:
    async with Engine(str(daemon.socket)) as client:
        yield client
    daemon.remove_containers()


def terminate_the_only_container(daemon: PrivateEngine) -> None:
    [container] = daemon.docker("ps", "-aq").split()
    eventually(lambda: "\n" in daemon.docker("top", container).partition("\n")[2], 10)  # the shell has set its trap
    daemon.docker("kill", "--signal", "TERM", container)
    eventually(lambda: not daemon.docker("ps", "-q"), 10)


async def test_an_older_holder_of_volumes_is_replaced_by_one_that_ends_at_sigterm(daemon, engine) -> None:
    mount = {"Type": "volume", "Source": "data", "Target": "/held/data"}
    await engine.start(await engine.create("old", sleeper(IMAGE, {HOLDER_LABEL: "true"}, [mount]) | BEFORE_0_7))
    await Holder(engine).change(lambda held: held)
    renewed = daemon.docker("ps", "-q", "--filter", "volume=data")
    await Holder(engine).change(lambda held: held)
    assert daemon.docker("ps", "-q") == renewed != ""
    terminate_the_only_container(daemon)


async def test_an_older_holder_of_content_is_replaced_by_one_that_ends_at_sigterm(daemon, engine) -> None:
    async def present(_: str) -> str:
        return IMAGE

    await engine.start(await engine.create("old", sleeper(IMAGE, {HOLDS: IMAGE}, []) | BEFORE_0_7))
    copies = ContentCopies(engine, list, present)
    await copies.renew_holders()
    renewed = daemon.docker("ps", "-q", "--filter", f"label={HOLDS}={IMAGE}")
    await copies.hold_if_present(IMAGE)
    assert daemon.docker("ps", "-q") == renewed != ""
    terminate_the_only_container(daemon)
