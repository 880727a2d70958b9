"""Opens a folder or a volume that the cluster did not create, for the move of a Compose project.

The agent's sandbox hides /home and /root, and only the engine can mount a driver's volume. So a sleeping container
mounts the *original*, and the agent looks through that container's root.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

from swarm_agent.model.service.container_labels import COPY
from swarm_agent.pki.files import write_vital
from swarm_agent.system.engine import EngineHttp, EngineRefusal

from .errors import VolumeError
from .holder import remove_container, require_empty_image, sleeper
from .store import VolumeStore

_TARGET = "/original"
_NOTES = "swarm-originals"


@contextlib.asynccontextmanager
async def open_original(
    engine: EngineHttp, source: str, *, writable: bool = False, may_be_file: bool = False
) -> AsyncIterator[Path]:
    """Yield the folder of `source`, which is an absolute path or a volume's name. Raises EngineError, VolumeError."""
    mount: dict[str, Any] = {"Type": "bind", "Source": source, "Target": _TARGET, "ReadOnly": not writable}
    if not source.startswith("/"):
        await engine.ask("GET", f"/volumes/{source}")  # the engine would create an empty one
        mount |= {"Type": "volume", "VolumeOptions": {"NoCopy": True}}
    name = f"{COPY}original-{hashlib.sha256(source.encode()).hexdigest()[:16]}"
    body = sleeper(name, {}, [])
    body["HostConfig"]["Mounts"].append(mount)  # AutoRemove could delete an anonymous original
    await _remove_viewer(engine, name, name)  # an interrupted attempt may have left it
    await require_empty_image(engine, name)
    container = name
    try:
        await engine.ask("POST", "/containers/create", {"name": name}, body)
        await engine.ask("POST", f"/containers/{name}/start")
        viewer = await engine.get(dict[str, Any], f"/containers/{name}/json")
        container = viewer["Id"]  # a later attempt may take the name
        folder = Path(f"/proc/{viewer['State']['Pid']}/root{_TARGET}")
        _require_folder(folder, source, may_be_file)
        yield folder
        _require_folder(folder, source, may_be_file)
    finally:
        await _remove_viewer(engine, container, name)


async def read_engine_defaults(engine: EngineHttp, stack: str) -> dict[str, Any]:
    """Return the HostConfig of a container that sets no limits, which shows the defaults. Raises EngineError."""
    name = f"{COPY}defaults-{hashlib.sha256(stack.encode()).hexdigest()[:16]}"
    await _remove_viewer(engine, name, name)
    await require_empty_image(engine, name)
    try:
        await engine.ask("POST", "/containers/create", {"name": name}, sleeper(name, {}, []))
        return (await engine.get(dict[str, Any], f"/containers/{name}/json")).get("HostConfig") or {}
    finally:
        await _remove_viewer(engine, name, name)


def note_original(state_dir: Path, store: VolumeStore, name: str, source: str) -> None:
    """Note that a volume replaces an original. An uninstall reads it (module_utils/moved_data.py). Blocking."""
    note = {"source": source, "data": str(store.data(name)), "marker": str(store.folder("markers", name))}
    write_vital(state_dir / _NOTES / f"{name}.json", json.dumps(note).encode())


def list_copies(state_dir: Path) -> set[str]:
    """Return the volumes that were noted to replace an original. Some may be gone. Blocking."""
    return {note.stem for note in (state_dir / _NOTES).glob("*.json")}


def _require_folder(folder: Path, source: str, may_be_file: bool) -> None:
    if not (folder.is_dir() or (may_be_file and folder.is_file())):
        raise VolumeError(f"{source} is not a folder, or the container that shows it to the agent has ended")


async def _remove_viewer(engine: EngineHttp, container: str, image: str) -> None:
    with contextlib.suppress(EngineRefusal):
        await remove_container(engine, container)
    with contextlib.suppress(EngineRefusal):
        await engine.ask("DELETE", f"/images/{image}")
