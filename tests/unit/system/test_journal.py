"""The agent writes its log to the journal in batches, in order and without loss."""

from __future__ import annotations

import asyncio
import io
import logging
import subprocess
import sys

import pytest

from swarm_agent.system.journal import JournalHandler


class Journal(io.StringIO):
    """A fake journal that records each write."""

    def __init__(self) -> None:
        super().__init__()
        self.writes: list[str] = []
        self.written = asyncio.Event()

    def write(self, text: str) -> int:
        self.writes.append(text)
        self.written.set()
        return len(text)


@pytest.fixture
def journal() -> Journal:
    return Journal()


@pytest.fixture
def log(journal: Journal) -> logging.Logger:
    logger = logging.Logger("test", logging.INFO)
    logger.addHandler(JournalHandler(journal))
    return logger


async def test_lines_logged_together_are_written_in_one_batch(log: logging.Logger, journal: Journal) -> None:
    log.info("one")
    log.info("two")
    assert journal.writes == []
    await journal.written.wait()
    journal.written.clear()
    log.info("three")
    await journal.written.wait()
    assert journal.writes == ["one\ntwo\n", "three\n"]


async def test_a_warning_is_written_at_once_with_the_lines_before_it(log: logging.Logger, journal: Journal) -> None:
    log.info("one")
    log.warning("two")
    assert journal.writes == ["one\ntwo\n"]


async def test_a_thread_writes_at_once(log: logging.Logger, journal: Journal) -> None:
    log.info("one")
    await asyncio.to_thread(log.info, "two")
    assert journal.writes == ["one\ntwo\n"]


def test_process_exit_loses_no_line() -> None:
    script = """
import asyncio, logging, sys
from swarm_agent.system.journal import JournalHandler
logging.basicConfig(level="INFO", format="%(message)s", handlers=[JournalHandler(sys.stderr)])
async def last():
    logging.info("last")
asyncio.run(last())
"""
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True)
    assert done.stderr == "last\n"
