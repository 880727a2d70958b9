"""Reads an image from containerd's content store, because `docker save` would copy all its layers. Blocking.

The store has one file, a blob, for each index, manifest, configuration and layer. A blob is named by its digest, and
has the bytes that `docker save` would write. Nothing here writes to the store. Whoever receives a layer checks its
digest.
"""

from __future__ import annotations

import contextlib
import tomllib
from collections.abc import Iterator
from pathlib import Path

import msgspec

from .contents import MAX_DOCUMENT, Contents, Layer, check, file_name
from .layers import CHUNK
from .references import ImageInfo

DEFAULT_ROOT = Path("/var/lib/containerd")
SETTINGS = Path("/etc/containerd/config.toml")
BLOBS = "io.containerd.content.v1.content/blobs/sha256"


class _Descriptor(msgspec.Struct, frozen=True):
    digest: str
    size: int


class _Index(msgspec.Struct, frozen=True):
    manifests: list[_Descriptor] | None = None  # None: the document is a manifest


class _Manifest(msgspec.Struct, frozen=True):
    config: _Descriptor
    layers: list[_Descriptor] | None = None


class LayerBlob:
    """A layer in the content store."""

    def __init__(self, blobs: Path, layer: Layer) -> None:
        """Check that the blob exists and has the layer's size. Raises OSError and ValueError."""
        self.layer = layer
        self._path = blobs / file_name(layer.digest)
        if self._path.stat().st_size != layer.size:
            raise ValueError(f"{self._path} does not have the {layer.size} bytes that its manifest lists")

    def read(self, offset: int = 0) -> Iterator[bytes]:
        """Yield the bytes from `offset` on. Raises OSError."""
        with self._path.open("rb", buffering=0) as file:
            file.seek(offset)
            while chunk := file.read(CHUNK):
                yield chunk


def find_blobs(data_root: Path, image: ImageInfo) -> tuple[Contents, list[LayerBlob]] | None:
    """Return the contents and layers of an image that the engine has inspected. Return None unless a content store has
    all of them, and exactly one of the image's platforms matches."""
    for root in _list_roots(data_root):
        with contextlib.suppress(OSError, ValueError):
            (contents,) = _read_matching_platforms(root / BLOBS, image)
            return contents, [LayerBlob(root / BLOBS, layer) for layer in contents.layers]
    return None


def _list_roots(data_root: Path) -> list[Path]:
    """Return the folders in which containerd may keep its data. The Engine API does not name that folder."""
    roots = [data_root / "containerd" / "daemon"]  # of a containerd that dockerd has started
    with contextlib.suppress(OSError, ValueError, KeyError, TypeError):
        roots.append(Path(tomllib.loads(SETTINGS.read_text())["root"]))
    return [*roots, DEFAULT_ROOT]


def _read_matching_platforms(blobs: Path, image: ImageInfo) -> list[Contents]:
    """Return the platforms that have the inspected architecture and layers. An index also lists attestations, and
    platforms that were never pulled."""
    top = _read_document(blobs, image.id)
    listed = msgspec.json.decode(top, type=_Index).manifests
    parents = [top] if listed else []
    manifests = {descriptor.digest for descriptor in listed} if listed else {image.id}
    matching = []
    for manifest in manifests:
        with contextlib.suppress(FileNotFoundError, ValueError):
            contents = _read_platform(blobs, parents, manifest)
            check(image.id, contents)
            if (contents.architecture, contents.diff_ids) == (image.architecture, image.root_fs.layers or []):
                matching.append(contents)
    return matching


def _read_platform(blobs: Path, parents: list[bytes], digest: str) -> Contents:
    document = _read_document(blobs, digest)
    manifest = msgspec.json.decode(document, type=_Manifest)
    configuration = _read_document(blobs, manifest.config.digest)
    layers = [Layer(descriptor.digest, descriptor.size) for descriptor in manifest.layers or ()]
    return Contents([*parents, document, configuration], layers)


def _read_document(blobs: Path, digest: str) -> bytes:
    with (blobs / file_name(digest)).open("rb") as file:
        return file.read(MAX_DOCUMENT)  # a longer document then fails the check of its digest
