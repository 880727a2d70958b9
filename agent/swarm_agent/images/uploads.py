"""Makes an image of the parts that a client has uploaded. Blocking: use a thread.

An engine that has a layer does not read it again, so a claim to have one must not reach it unchecked. Each uploaded
layer is unpacked and compared with the configuration, and the manifest is the agent's own.
"""

from __future__ import annotations

import gzip
import hashlib
import json
import platform
import zlib
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from swarm_agent.model import limits

from .contents import Contents, Layer, file_name
from .layers import CHUNK, LayerFile
from .manifests import GZIP, add_manifest
from .platforms import architecture


class UploadedLayer(NamedTuple):
    """`file` is compressed. `diff_id` and `size` are of the unpacked bytes."""

    file: LayerFile
    diff_id: str
    size: int


def diff_ids_in(configuration: bytes) -> list[str]:
    """The layers that an engine will read from this configuration. Raises ValueError."""
    try:
        rootfs = _members(json.loads(configuration.decode(), object_pairs_hook=tuple))["rootfs"]
        diff_ids = msgspec.convert(_members(rootfs).get("diff_ids") or [], list[str])
    except (KeyError, RecursionError) as error:
        raise ValueError(f"the configuration does not list the layers: {error}") from None
    for diff_id in diff_ids:
        file_name(diff_id)
    return diff_ids


def _members(pairs: Any) -> dict[str, Any]:
    """Engines ignore the case of names, and of two that are then equal they take the last."""
    if not isinstance(pairs, tuple):
        raise ValueError("the configuration is not a JSON object with the object rootfs")
    if len({name.casefold() for name, _ in pairs}) < len(pairs):
        raise ValueError("the configuration has a duplicate key")
    if any(name.casefold() == "diff_ids" != name for name, _ in pairs):
        raise ValueError("the configuration misspells diff_ids")
    return dict(pairs)


def examine(paths: Sequence[Path]) -> list[UploadedLayer]:
    """Hash these layers, and name each file by its digest. Raises OSError and ValueError."""
    found, total = [], 0
    for path in paths:
        unpacked, size = hashlib.sha256(), 0
        try:
            with gzip.open(path) as stream:
                while chunk := stream.read(CHUNK):
                    unpacked.update(chunk)
                    size += len(chunk)
                    if total + size > limits.UPLOAD.most:
                        raise ValueError(limits.refusal(limits.UPLOAD, total + size))
        except (EOFError, gzip.BadGzipFile, zlib.error) as error:
            raise ValueError(f"a layer is not a complete gzip file: {error}") from None
        total += size
        with path.open("rb") as file:
            layer = Layer(f"sha256:{hashlib.file_digest(file, 'sha256').hexdigest()}", path.stat().st_size)
        path.replace(path.with_name(file_name(layer.digest)))
        found.append(UploadedLayer(LayerFile(path.parent, layer, layer.size), f"sha256:{unpacked.hexdigest()}", size))
    return found


def imported(layers: Sequence[UploadedLayer]) -> bytes:
    """The configuration of an image that has only files, as `docker import` makes it."""
    now = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%S.%fZ}"
    configuration = {
        "architecture": architecture(platform.machine()),
        "os": "linux",
        "created": now,
        "config": {},
        "rootfs": {"type": "layers", "diff_ids": [layer.diff_id for layer in layers]},
        "history": [{"created": now} for _ in layers],
    }
    return msgspec.json.encode(configuration)


def assemble(configuration: bytes, base: Contents | None, uploaded: Sequence[UploadedLayer]) -> Contents:
    """The image whose lowest layers are those of `base`, and whose others are uploaded. Raises ValueError."""
    diff_ids = diff_ids_in(configuration)
    omitted = len(diff_ids) - len(uploaded)
    had = [*(base.diff_ids[:omitted] if base else ()), *(layer.diff_id for layer in uploaded)]
    if had != diff_ids:
        raise ValueError("the layers do not match the digests in the configuration")
    return add_manifest(configuration, base, omitted, [layer.file.layer for layer in uploaded], GZIP)
