"""Fixtures that run modules as Ansible does, against the agent's real front door with an in-memory store."""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import io
import json
import signal
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest
from ansible.module_utils.common import warnings
from ansible.module_utils.testing import patch_module_args

from swarm_agent.api import releases as release_calls
from swarm_agent.api import surveys
from swarm_agent.manager.control import levels
from swarm_agent.model.host.survey import HostSurvey
from swarm_agent.model.levels import CURRENT, LevelReport
from swarm_agent.node.introspection import Introspection
from swarm_agent.rpc.engine_streams import ask_engines
from swarm_client.resources import releases
from tests.unit.api.kit import Door, http_engine, open_door

Module = Callable[..., Awaitable[dict[str, Any]]]
MODULES = "ansible_collections.swarm.cluster.plugins.modules"


def forget_warnings() -> None:
    """Ansible remembers warnings for the whole process. A module repeats them, and the controller hides repeats."""
    warnings._global_warnings.clear()
    if display := sys.modules.get("ansible.utils.display"):
        display.Display()._warns.clear()
    if secrets := sys.modules.get("ansible.module_utils._internal._secrets"):
        secrets._secret_masker.__init__()  # from 2.22 on, it would mask earlier tests' secrets in later warnings


def run_module(name: str, arguments: dict[str, Any], check: bool) -> dict[str, Any]:
    """Run a module and return its result.

    `signal.signal` is patched: ansible-core 2.22 sets signal handlers, which only the main thread may do, and modules
    often run in another thread here.
    """
    module = importlib.import_module(f"{MODULES}.{name}")
    forget_warnings()
    printed, warned = io.StringIO(), io.StringIO()
    options = {**arguments, "_ansible_check_mode": check, "_ansible_diff": True}
    with (
        patch.object(signal, "signal"),
        patch_module_args(options),
        contextlib.redirect_stdout(printed),
        contextlib.redirect_stderr(warned),
        contextlib.suppress(SystemExit),
    ):
        module.main()
    told = json.loads(printed.getvalue().splitlines()[-1])
    # If another test has imported the controller's code, warnings go to stderr instead of into the result.
    if warned.getvalue():
        told["warnings"] = [*told.get("warnings", []), warned.getvalue()]
    # Ansible removes these keys. They carry internal data for the controller, such as secrets to mask.
    return {key: value for key, value in told.items() if not key.startswith("_ansible_")}


@pytest.fixture
async def door(tmp_path: Path) -> AsyncIterator[Door]:
    """A front door outside of any cluster."""
    async with http_engine(tmp_path / "engine.sock"), open_door(tmp_path, tmp_path / "engine.sock") as door:
        yield door


@pytest.fixture
async def swarm(door: Door) -> Door:
    """A front door on the only manager of a cluster."""
    assert (await door.call("POST", "/swarm/init", {}))[0] == 200
    return door


@pytest.fixture
def module(door: Door) -> Module:
    """`await module("swarm_node", name=…)` runs a module in a thread, while the event loop serves the front door."""

    async def run(module: str, /, *, check: bool = False, **arguments: Any) -> dict[str, Any]:
        return await asyncio.to_thread(run_module, module, {"socket": str(door.path), **arguments}, check)

    return run


@pytest.fixture
async def upgraded(swarm: Door, monkeypatch: pytest.MonkeyPatch) -> Door:
    """Like `swarm`, at this agent's feature level. A node without an agent answers a survey as an empty host."""

    async def ask_hosts(node_ids, *question):
        connected = [it for it in node_ids if swarm.node.engines.get(it) == swarm.path]
        return dict.fromkeys(node_ids, HostSurvey()) | await ask_engines(connected, *question)

    monkeypatch.setattr(surveys, "ask_engines", ask_hosts)
    monkeypatch.setattr(Introspection, "level", lambda _self: LevelReport(CURRENT, CURRENT))
    await swarm.store.update(lambda tx: levels.raise_to(tx, CURRENT))
    return swarm


@pytest.fixture
def skipped_polls(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a client sleep between its questions about a release. The clock does not skip while it awaits an answer."""
    usual = releases.await_news

    def await_news(client, release):
        time.sleep(1)
        return usual(client, release)

    monkeypatch.setattr(release_calls, "LONGEST_WAIT", 0)
    monkeypatch.setattr(releases, "await_news", await_news)
