"""Runs `docker save` and `docker load` on this host's engine and finds its layers. Blocking: use a thread."""

from __future__ import annotations

import contextlib
import http.client
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import msgspec

from swarm_agent.engine import EngineRefusal, refusal
from swarm_agent.unix_http import UnixConnection

from .archive import unpack
from .contents import Contents
from .engine_store import StoredLayer, find_layers
from .layer_files import LayerFile

TIMEOUT = 600.0
"""Seconds to wait for the engine, which writes a whole image to disk before it responds."""


class EngineArchive:
    """The engine at this socket. All methods raise EngineRefusal and OSError."""

    def __init__(self, socket: Path) -> None:
        self._socket = socket

    def layers(self, image: str, folder: Path) -> tuple[Contents, Sequence[LayerFile | StoredLayer]]:
        """The image's contents and layers. Reads a classic image store directly; otherwise saves the layers as files in
        `folder`."""
        try:
            return find_layers(self.folder(), image)
        except (OSError, ValueError):
            contents = self._save(image, folder)
            return contents, [LayerFile(folder, layer, layer.size) for layer in contents.layers]

    def _save(self, image: str, folder: Path) -> Contents:
        with self._answer("GET", f"/images/{image}/get") as reply:
            try:
                return unpack(reply, folder, image)
            except ValueError as error:
                raise EngineRefusal(502, f"cannot read the engine's archive of {image}: {error}") from error

    def load(self, archive: Sequence[bytes | LayerFile]) -> None:
        """Load the archive that consists of these parts. Its layers may still be downloading."""
        with self._answer("POST", "/images/load?quiet=1", archive) as reply:
            for message in (msgspec.json.decode(line) for line in reply if line.strip()):
                if problem := message.get("error"):
                    raise EngineRefusal(500, str(problem))
                if (text := message.get("stream", "")).startswith("Error unpacking"):  # the containerd store
                    raise EngineRefusal(500, text.strip())

    def present(self, diff_ids: Sequence[str]) -> int:
        """The number of an image's layers, counted from the lowest, that the engine already has in other images."""
        most = 0
        for image in self._json("/images/json"):
            with contextlib.suppress(EngineRefusal):  # it was removed meanwhile
                layers = self._json(f"/images/{image['Id']}/json")["RootFS"].get("Layers") or []
                same = [one == other for one, other in zip(layers, diff_ids, strict=False)]
                most = max(most, (*same, False).index(False))
        return most

    def folder(self) -> Path:
        """Where the engine keeps its data."""
        return Path(self._json("/info")["DockerRootDir"])

    def _json(self, path: str) -> Any:
        with self._answer("GET", path) as reply:
            return msgspec.json.decode(reply.read())

    @contextlib.contextmanager
    def _answer(
        self, method: str, path: str, archive: Sequence[bytes | LayerFile] = ()
    ) -> Iterator[http.client.HTTPResponse]:
        connection = UnixConnection(self._socket, TIMEOUT)
        try:
            connection.putrequest(method, path)
            if archive:
                size = sum(len(part) if isinstance(part, bytes) else part.layer.size for part in archive)
                connection.putheader("Content-Type", "application/x-tar")
                connection.putheader("Content-Length", str(size))
            connection.endheaders()
            with contextlib.suppress(BrokenPipeError):  # the engine has refused the archive; its answer says why
                for part in archive:
                    if isinstance(part, bytes):
                        connection.send(part)
                    else:
                        part.copy_to(connection.sock)
            reply = connection.getresponse()
            if reply.status != 200:
                raise refusal(reply.status, reply.read())
            yield reply
        except http.client.HTTPException as error:
            raise OSError(f"the engine ended its answer to {method} {path}: {error!r}") from error
        finally:
            connection.close()
