"""Every error gives a reason, even an exception without a message."""

from __future__ import annotations

import socket
from pathlib import Path

import pytest

from swarm_agent.model.errors import reason_of
from swarm_agent.system.engine import EngineGone, EngineHttp


def test_every_error_has_a_reason() -> None:
    assert reason_of(OSError("no route to host")) == "no route to host"
    assert reason_of(TimeoutError()) == "no answer in time"
    assert reason_of(EOFError()) == "EOFError"


async def test_an_engine_timeout_is_reported_with_a_reason(tmp_path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as silent:
        silent.bind(str(tmp_path / "engine.sock"))
        silent.listen()
        engine = EngineHttp(str(tmp_path / "engine.sock"))
        with pytest.raises(EngineGone, match=r"engine\.sock: no answer in time\. Is its docker daemon running\?"):
            await engine.ask("GET", "/_ping", timeout=0.1)
        await engine.close()
