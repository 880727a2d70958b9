"""On a stop request or a fatal error, the process exits and logs the reason, even if a component hangs."""

import re
import subprocess
import sys

import pytest

AGENT = """
import asyncio, logging, os, signal, sys, threading
from pathlib import Path
from swarm_agent import daemon
from swarm_agent.identity.settings import Settings
from swarm_agent.raft.errors import DiskFailed
from swarm_agent.raft.files import _guard

folder, hangs, ordered = Path(sys.argv[1]), sys.argv[2] == "hangs", sys.argv[3] == "ordered"

class Node(daemon.ClusterNode):
    def __init__(self, *arguments, on_fatal, **options):
        super().__init__(*arguments, on_fatal=on_fatal, **options)
        self.fatal = on_fatal

    async def start(self):
        await super().start()
        if ordered:
            asyncio.get_running_loop().call_soon(os.kill, os.getpid(), signal.SIGTERM)
            return
        try:
            with _guard("sync", folder / "0001.wal"):
                raise OSError(5, "Input/output error")
        except DiskFailed as error:
            self.fatal(error)

    async def stop(self):
        await super().stop()
        if hangs:
            asyncio.current_task().set_name("the hanging part")
            await asyncio.to_thread(threading.Event().wait)

daemon.ClusterNode = Node
daemon.FATAL_TIMEOUT = daemon.STOP_TIMEOUT = 1.5
logging.basicConfig(level="INFO", format="%(levelname)s %(message)s")
settings = Settings(
    socket=folder / "front.sock", socket_group="root", engine_socket=folder / "no.sock", state_dir=folder / "state",
    run_dir=folder / "run", dns_port=0,
)
sys.exit(asyncio.run(daemon.run(settings)))
"""


def run_agent(folder, *arguments):
    command = [sys.executable, "-c", AGENT, str(folder), *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


@pytest.mark.parametrize("stop", ["ends", "hangs"])
def test_a_failed_sync_ends_the_process_with_an_explanation(tmp_path, stop):
    ended = run_agent(tmp_path, stop, "fatal")
    assert ended.returncode == 1, ended.stderr
    assert re.search(rf"CRITICAL .*sync {tmp_path}/0001\.wal: Input/output error", ended.stderr)
    assert "dmesg" in ended.stderr


def test_a_requested_stop_completes_and_logs_the_task_that_hangs(tmp_path):
    ended = run_agent(tmp_path, "hangs", "ordered")
    assert ended.returncode == 0, ended.stderr
    assert re.search(r"ERROR shutdown .*the hanging part at", ended.stderr)
