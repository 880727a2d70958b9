"""Sends only the changes of a large folder, as one more layer on the image that the stack has for that folder.

Each layer has the file /listings/NUMBER.json, which lists the paths that the layer writes and removes. The manager
returns these listings, and they are compared with the hashes of all local files. So nothing is cached on this machine,
and the result is a complete image for agents of any release. This module is slow to load.
"""

from __future__ import annotations

import base64
import contextlib
import gzip
import hashlib
import io
import json
import os
import posixpath
import tarfile
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from typing import IO, NamedTuple
from urllib.parse import unquote_to_bytes

from ..api.answers import Json
from ..api.errors import ClientError
from ..compose.content import BLANK, MOUNT_POINT, ROOT, Content
from ..compose.context_archive import ArchiveWriter
from .builder_archive import write_upload

LISTINGS = "listings"  # where agents expect them
MOST_LAYERS = 16  # then one layer replaces all but the lowest
MOST_GROWTH = 2  # how many times the size of its folder an image may get


class FolderLayer(NamedTuple):
    """`files` is a listing, with "" for a removed path. `size` counts the bytes of its files."""

    diff_id: str
    files: Mapping[str, str]
    size: int


def parse_layers(base: Json) -> list[FolderLayer]:
    """Return the layers that the manager has described, or none unless each has its listing."""
    layers = []
    try:
        with tarfile.open(fileobj=io.BytesIO(gzip.decompress(base64.b64decode(base["Listings"])))) as archive:
            for number, diff_id in enumerate(base["Layers"]):
                listing = json.load(archive.extractfile(f"{LISTINGS}/{number}.json") or io.BytesIO())
                layers.append(FolderLayer(diff_id, dict(listing["Files"]), int(listing["Size"])))
    except (KeyError, TypeError, ValueError, tarfile.TarError):
        return []
    return layers


def plan_layer(
    layers: Sequence[FolderLayer], wanted: Mapping[str, str], sizes: Mapping[str, int]
) -> tuple[Sequence[FolderLayer], list[str]]:
    """Return the layers to keep, and the paths that the new layer must write or remove."""
    kept = layers if len(layers) < MOST_LAYERS else layers[:1]
    present: dict[str, str] = {}
    for layer in kept:
        present.update(layer.files)
    paths = {path for path in present.keys() | wanted.keys() if present.get(path, "") != wanted.get(path, "")}
    for layer in layers[len(kept) :]:  # a file that was changed back must not get its old time, because of HTTP caches
        paths.update(layer.files.keys() & wanted.keys())
    replaced = (path for path in paths if present.get(path) and path in wanted)
    changes_type = any(_is_folder(present[path]) != _is_folder(wanted[path]) for path in replaced)
    size = sum(layer.size for layer in kept) + sum(sizes.get(path, 0) for path in paths)
    is_damaged = any(map(posixpath.isabs, paths))
    if changes_type or is_damaged or size >= MOST_GROWTH * sum(sizes.values()):
        return [], sorted(wanted)
    for path in list(paths):  # an engine gives its own mode to a folder that the layer leaves out
        while path := posixpath.dirname(path):
            paths.add(path)
    return kept, sorted(paths)


def _is_folder(entry: str) -> bool:
    return entry.endswith(":d")


def write_layer(target: IO[bytes], content: Content, paths: Sequence[str], number: int) -> str:
    """Write a compressed layer, and return its diff id. Its listing describes the bytes that were packed, also if a
    file has changed since it was hashed. Raises OSError."""
    digest, files = hashlib.sha256(), dict.fromkeys(paths, "")
    with gzip.GzipFile("", "wb", 1, target) as compressed:

        def write_bytes(data: bytes) -> None:
            digest.update(data)
            compressed.write(data)

        archive = ArchiveWriter(write_bytes, content.choose_mode)
        archive.add_path(content.folder, ROOT)
        for listed in paths:
            path, parent = os.fsdecode(unquote_to_bytes(listed)), posixpath.dirname(listed)
            if path in content.statuses:
                mode, packed = archive.add_path(os.path.join(content.folder, path), f"{ROOT}/{path}")
                files[listed] = content.format_entry(mode, packed)
            elif path in content.blanks:
                archive.add_bytes(f"{ROOT}/{path}", b"")
                files[listed] = BLANK
            elif listed in content.listing:
                archive.add_folder(f"{ROOT}/{path}")
                files[listed] = MOUNT_POINT
            elif not parent or parent in content.listing:  # a folder's whiteout covers its files
                folder, name = posixpath.split(f"{ROOT}/{path}")
                archive.add_bytes(f"{folder}/.wh.{name}", b"")
        size = sum(content.sizes.get(path, 0) for path in paths)
        archive.add_folder(LISTINGS)
        archive.add_bytes(f"{LISTINGS}/{number}.json", json.dumps({"Files": files, "Size": size}).encode())
        archive.write_end()
    return f"sha256:{digest.hexdigest()}"


def _format_configuration(architecture: str, diff_ids: list[str]) -> bytes:
    now = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%S.%fZ}"
    layers = {"rootfs": {"type": "layers", "diff_ids": diff_ids}, "history": [{"created": now}] * len(diff_ids)}
    return json.dumps({"architecture": architecture, "os": "linux", "created": now, "config": {}, **layers}).encode()


@contextlib.contextmanager
def pack_changes(content: Content, base: Json, is_whole: bool = False) -> Iterator[IO[bytes]]:
    """Yield a folder's upload as a named temporary file. `base` is from `find_folder_base`. Raises ClientError."""
    with tempfile.NamedTemporaryFile() as upload:
        try:
            kept, paths = plan_layer([] if is_whole else parse_layers(base), content.listing, content.sizes)
            with tempfile.TemporaryFile() as layer:
                diff_ids = [*(it.diff_id for it in kept), write_layer(layer, content, paths, len(kept))]
                layer.seek(0)
                write_upload(upload, _format_configuration(base["Architecture"], diff_ids), [layer])
        except OSError as error:
            raise ClientError(f"cannot pack the files of {content.folder}: {error}") from None
        yield upload
