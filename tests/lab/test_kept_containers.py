"""swarm_engine on a real engine that already runs containers and does not have live-restore enabled."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils.engineconfig import list_reload_losses
from ansible_collections.swarm.cluster.plugins.modules import swarm_engine

from tests.support.private_engine import IMAGE, PrivateEngine, missing
from tests.unit.collection.conftest import run_module

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing() or "-"), pytest.mark.timeout(180)]


@pytest.fixture
def engine() -> Iterator[PrivateEngine]:
    engine = PrivateEngine()
    (engine.folder / "daemon.json").write_text("{}")
    try:
        engine.start("--config-file", str(engine.folder / "daemon.json"))
        engine.load_image()
        yield engine
    finally:
        engine.close()


@pytest.fixture
def verbs(engine: PrivateEngine, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Replace systemd with a fake that reloads or restarts the engine. Return the list of verbs that it receives."""
    told: list[str] = []

    class Unit:
        name = "docker.service"

        def __init__(self, *_arguments: Any) -> None:
            pass

        def state(self) -> dict[str, bool]:
            return {"exists": True, "active": True, "enabled": True}

        def show(self, _option: str) -> str:
            return ""

        def do(self, verb: str) -> None:
            told.append(verb)
            if verb == "reload":
                engine.send(signal.SIGHUP)
            else:
                engine.stop()
                engine.start("--config-file", str(engine.folder / "daemon.json"))

    monkeypatch.setattr(swarm_engine, "Unit", Unit)
    monkeypatch.setattr(swarm_engine, "ENGINE_SOCKET", str(engine.socket))
    monkeypatch.setattr(swarm_engine, "lacking", lambda *_arguments: {})
    return told


@pytest.mark.parametrize(
    ("options", "expected"), [({}, ["reload"]), ({"default-shm-size": "32M"}, ["reload", "restart"])]
)
def test_containers_keep_running(
    engine: PrivateEngine, verbs: list[str], options: dict[str, str], expected: list[str]
) -> None:
    container = engine.docker("run", "--detach", IMAGE)
    process = engine.docker("inspect", "--format", "{{.State.Pid}}", container)
    if list_reload_losses({"ServerVersion": engine.docker("version", "--format", "{{.Server.Version}}")}):
        expected = ["reload", "restart"]
    told = run_module("swarm_engine", {"config": str(engine.folder / "daemon.json"), "options": options}, check=False)
    assert told["changed"] and verbs == expected, told
    assert engine.docker("inspect", "--format", "{{.State.Running}} {{.State.Pid}}", container) == f"true {process}"
    assert Path(f"/proc/{process}").exists()
