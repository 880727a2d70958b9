"""The containers that hold volumes and images must not delay a shutdown, and take nothing from an image's settings.
They run in a real engine here."""

from __future__ import annotations

import json
import os
import signal
import subprocess
from collections.abc import AsyncIterator, Iterator

import pytest

from swarm_agent.system.engine import EngineRefusal
from swarm_agent.volumes.engine_volumes import HOLDER_LABEL, EngineVolumes
from swarm_agent.volumes.holder import HolderContainer
from swarm_agent.worker.container_config import NODE_ID_LABEL, TASK_ID_LABEL
from swarm_agent.worker.content import COPY_OF, HOLDS, ContentCopies
from swarm_agent.worker.engine_calls import Engine
from tests.support.private_engine import IMAGE, PrivateEngine, missing
from tests.support.waiting import eventually

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing())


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


async def test_a_holder_of_volumes_stays_and_ends_at_sigterm(daemon, engine) -> None:
    await HolderContainer(engine).change(lambda held: {"data"})
    first = daemon.docker("ps", "-q", "--filter", "volume=data")
    await HolderContainer(engine).change(lambda held: held)
    assert daemon.docker("ps", "-q") == first != ""
    terminate_the_only_container(daemon)


async def test_a_holder_of_content_stays_and_ends_at_sigterm(daemon, engine) -> None:
    async def present(_: str) -> str:
        return IMAGE

    copies = ContentCopies(engine, list, present)
    await copies.hold_if_present(IMAGE)
    first = daemon.docker("ps", "-q", "--filter", f"label={HOLDS}={IMAGE}")
    await copies.hold_if_present(IMAGE)
    assert daemon.docker("ps", "-q") == first != ""
    terminate_the_only_container(daemon)


def image_with(daemon: PrivateEngine, *instructions: str) -> str:
    container = daemon.docker("create", IMAGE, "true").strip()
    image = daemon.docker("commit", *(f"--change={line}" for line in instructions), container).strip()
    daemon.docker("rm", container)
    return image


async def hold(engine: Engine, image: str) -> ContentCopies:
    async def present(_: str) -> str:
        return image

    copies = ContentCopies(engine, list, present)
    await copies.hold_if_present("files")
    return copies


async def test_a_holder_runs_nothing_that_its_image_names(daemon, engine) -> None:
    await hold(engine, image_with(daemon, 'ENTRYPOINT ["false"]', "HEALTHCHECK CMD true", "ENV LD_PRELOAD=/own.so"))
    [found] = json.loads(daemon.docker("inspect", daemon.docker("ps", "-aq").strip()))
    assert found["Path"].endswith("/sh")
    assert "Health" not in found["State"]
    assert "LD_PRELOAD" not in daemon.docker("exec", found["Id"], "env")
    assert set(daemon.docker("exec", found["Id"], "ls", "/etc").split()) <= {"hostname", "hosts", "resolv.conf"}
    terminate_the_only_container(daemon)


async def test_an_image_whose_volume_could_cover_the_hosts_programs_is_not_held(daemon, engine) -> None:
    with pytest.raises(EngineRefusal, match="declares volumes"):
        await hold(engine, image_with(daemon, "VOLUME /usr/share"))
    assert not daemon.docker("ps", "-aq")


async def test_an_images_labels_do_not_make_its_holder_a_task(daemon, engine) -> None:
    await hold(engine, image_with(daemon, f"LABEL {NODE_ID_LABEL}=n1 {TASK_ID_LABEL}=t1 {COPY_OF}=t1"))
    assert await engine.list_containers([f"{NODE_ID_LABEL}=n1"]) == []
    assert await engine.list_containers([f"{COPY_OF}=t1"]) == []
    [holder] = await engine.list_containers([HOLDS])
    assert (await EngineVolumes(engine).container(holder.id)).task_id == ""


async def test_an_images_labels_do_not_make_its_task_a_holder(daemon, engine) -> None:
    image = image_with(daemon, f"LABEL {HOLDER_LABEL}=true {HOLDS}=files")
    task = daemon.docker("create", "--name=swarm-copy-x_web.1.t1", f"--label={TASK_ID_LABEL}=t1", "-v=own:/own", image)
    assert [user.task_id for user in await EngineVolumes(engine).users("own")] == ["t1"]
    await HolderContainer(engine).change(lambda held: ())
    copies = await hold(engine, IMAGE)
    await copies.release()
    assert daemon.docker("ps", "-aq", "--no-trunc") == task


def end_unsaved(daemon: PrivateEngine, container: str) -> None:
    """End a container while the engine cannot save its state, as on a full disk."""
    folder = daemon.folder / "data/containers" / container
    if subprocess.run(["chattr", "+i", folder], check=False).returncode:
        pytest.skip("needs a file system with immutable folders")
    try:
        os.kill(int(daemon.docker("inspect", "--format={{.State.Pid}}", container)), signal.SIGKILL)
        eventually(lambda: daemon.docker("inspect", "--format={{.State.Status}}", container) == "exited")
    finally:
        subprocess.run(["chattr", "-i", folder], check=True)


async def test_a_container_that_ended_while_the_engine_could_not_write_uses_no_volume(daemon, engine) -> None:
    container = daemon.docker("run", "--detach", "--network=none", "--volume=full:/data", IMAGE)
    end_unsaved(daemon, container)
    volumes = EngineVolumes(engine)
    assert await volumes.running("full") == []
    assert not (await volumes.container(container)).runs
    assert await volumes.in_use({"full"}) == set()
    assert await volumes.running_on({"full"}) == []
    daemon.docker("start", container)
    assert await volumes.in_use({"full"}) == {"full"}


async def test_a_container_that_was_reading_listings_at_a_crash_is_removed(daemon, engine) -> None:
    await engine.create("swarm-copy-00", {"Image": IMAGE, "Cmd": ["none"], "Labels": {COPY_OF: "listings"}})
    await ContentCopies(engine, list, None).remove_readers()
    assert not daemon.docker("ps", "-aq")
