"""A dump counts only if its command succeeded and its whole output arrived."""

import asyncio

import pytest

from swarm_agent.backups import dump, room
from swarm_agent.backups.errors import BackupError
from tests.support.waiting import until


@pytest.fixture
def write(engine, tmp_path):
    return lambda command: dump.write(engine.client, "db", command, tmp_path / "dump", tmp_path)


@pytest.mark.parametrize("size", [1, dump.MAX_ERROR, 3_000_000])
async def test_the_file_has_exactly_the_standard_output(write, tmp_path, size):
    assert await write(f"echo a warning >&2; head -c {size} /dev/zero") == size
    assert (tmp_path / "dump").read_bytes() == bytes(size)
    assert not (tmp_path / dump.NOTE).exists()


@pytest.mark.parametrize(
    ("command", "error"),
    [
        ("echo half; echo no such table >&2; exit 3", "exit code 3: no such table$"),
        ("echo private rows; exit 3", "exit code 3$"),
        ("echo OCI runtime exec failed; exit 126", "exit code 126: OCI runtime exec failed$"),
        ("false | gzip", "exit code 1$"),
        ("false; echo rows", "exit code 1$"),
        ("seq 10000 >&2; false", r"exit code 1: [\d ]{,300} 10000$"),
        ("true", "printed nothing"),
    ],
)
async def test_a_failure_is_named_without_the_dumped_data(write, command, error):
    with pytest.raises(BackupError, match=error):
        await write(command)


@pytest.mark.parametrize("delivered", [0, 1000, -1])
async def test_output_that_the_engine_dropped_is_noticed(write, engine, delivered):
    engine.delivers = delivered
    with pytest.raises(BackupError, match="whole output"):
        await write("seq 1000")


async def test_a_dump_leaves_the_reserve_of_the_disk_free(write, tmp_path, monkeypatch):
    monkeypatch.setattr(room, "RESERVE", 1 << 60)
    with pytest.raises(BackupError, match="no room"):
        await write("echo rows")
    assert (tmp_path / "dump").read_bytes() == b""


@pytest.mark.parametrize(("limit", "error"), [("SILENCE", "printed nothing for"), ("LONGEST", "ran for")])
async def test_the_error_names_the_limit_that_ended_a_command(write, monkeypatch, limit, error):
    monkeypatch.setattr(dump, limit, 0.5)
    with pytest.raises(BackupError, match=rf"ended.* {error}"):
        await write("sleep 20")


async def test_a_cancelled_dump_ends_its_command(write, engine, tmp_path):
    writing = asyncio.create_task(write(f"touch {tmp_path}/begun; sleep 100"))
    await until((tmp_path / "begun").exists)
    writing.cancel()
    await asyncio.wait([writing])
    await until(lambda: engine.process.returncode)
    assert not (tmp_path / dump.NOTE).exists()
