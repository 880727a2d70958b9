"""The modules that a worker's agent imports. They use most of its memory, on every host of the cluster."""

from __future__ import annotations

import subprocess
import sys

LIBRARIES = {
    *("aiohttp", "aiohappyeyeballs", "aiosignal", "attr", "frozenlist", "idna", "multidict", "propcache", "yarl"),
    *("cryptography", "_cffi_backend", "_openssl"),
    *("cronsim", "dnslib", "msgspec", "typing_extensions"),
}
"""aiohttp takes 10 MiB, cryptography 10, the others one or less (docs/benchmarks/components.md)."""

FOR_MANAGERS = {
    "aiohttp.web",
    "swarm_agent.api.cluster",
    "swarm_agent.manager.dispatcher",
    "swarm_agent.manager.orchestrator",
    "swarm_agent.manager.scheduler",
    "swarm_agent.node.manager_role",
    "swarm_agent.rpc.server",
    "swarm_agent.raft.core",
}
"""Loaded when the node becomes a manager, or when somebody asks this host about the cluster's state."""

SCRIPT = """
import sys
before = set(sys.modules)
import swarm_agent.daemon
print(*(name for name in sys.modules if name not in before and "cython" not in name))
"""


def test_a_worker_loads_only_these_libraries_and_nothing_that_only_managers_run() -> None:
    loaded = set(
        subprocess.run([sys.executable, "-c", SCRIPT], capture_output=True, text=True, check=True).stdout.split()
    )
    packages = {name.partition(".")[0] for name in loaded} - {"_missing_stdlib_info"}  # of Debian's Python 3.15
    assert packages - sys.stdlib_module_names - {"swarm_agent", "swarm_client"} <= LIBRARIES
    assert {name.split(".")[1] for name in loaded if name.startswith("swarm_client.")} == {"rules", "memory_files"}
    assert not loaded & FOR_MANAGERS
