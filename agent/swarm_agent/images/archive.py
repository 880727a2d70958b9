"""The archives of `docker save` and `docker load`.

`unpack` reads the engine's archive of one image and keeps the layers as files. `pack` builds an archive that every
engine can load. It may omit layers that the engine already has.
"""

from __future__ import annotations

import hashlib
import posixpath
import tarfile
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import IO

import msgspec

from .contents import MAX_DOCUMENT, Contents, Layer, digest_of, proof
from .references import full_name

PIECE = 1 << 20  # bytes
_BLOCK = tarfile.BLOCKSIZE


def unpack(stream: IO[bytes], folder: Path, image: str) -> Contents:
    """Write the layers of an archive to files in `folder`, named by `file_name`. Raises OSError, ValueError."""
    try:
        return _unpack(stream, folder, image)
    except (KeyError, tarfile.TarError) as error:
        raise ValueError(f"the archive is incomplete: {error}") from error


def _unpack(stream: IO[bytes], folder: Path, image: str) -> Contents:
    digests: dict[str, Layer] = {}  # by name in the archive
    links: dict[str, str] = {}
    documents: dict[str, bytes] = {}
    with tarfile.open(fileobj=stream, mode="r|") as archive:
        for member in archive:
            if member.issym():  # engines before 25 save equal layers once
                links[member.name] = posixpath.normpath(posixpath.join(posixpath.dirname(member.name), member.linkname))
            elif member.isfile() and (content := archive.extractfile(member)) is not None:
                digests[member.name] = layer = _write(content, folder)
                if layer.size <= MAX_DOCUMENT:
                    documents[layer.digest] = (folder / file_name(layer.digest)).read_bytes()
    (entry,) = msgspec.json.decode(documents[digests["manifest.json"].digest])
    layers = [digests[links.get(name, name)] for name in entry["Layers"]]
    for name in {layer.digest for layer in digests.values()} - {layer.digest for layer in layers}:
        (folder / file_name(name)).unlink()
    return Contents(proof(image, digests[entry["Config"]].digest, documents), layers)


def file_name(digest: str) -> str:
    """The name of a layer's file."""
    return digest.removeprefix("sha256:")


def _write(content: IO[bytes], folder: Path) -> Layer:
    digest, size = hashlib.sha256(), 0
    fresh = folder / "unpacking"
    with fresh.open("wb") as file:
        while piece := content.read(PIECE):
            digest.update(piece)
            size += file.write(piece)
    layer = Layer(f"sha256:{digest.hexdigest()}", size)
    fresh.replace(folder / file_name(layer.digest))
    return layer


def pack(contents: Contents, tag: str, wanted: Iterable[Layer]) -> Iterator[bytes | Layer]:
    """Yield the parts of a `docker load` archive that has the `wanted` layers and gives the image this tag. A `Layer`
    is a placeholder for its bytes."""
    listing = {
        "Config": _blob(digest_of(contents.configuration)),
        "RepoTags": [tag],
        "Layers": [_blob(layer.digest) for layer in contents.layers],
    }
    files = {_blob(digest_of(document)): document for document in contents.documents}
    files["manifest.json"] = msgspec.json.encode([listing])
    if len(contents.documents) > 1:
        files |= _oci_layout(contents.documents[0], tag)
    for name, data in files.items():
        yield _header(name, len(data)) + data + _padding(len(data))
    for layer in dict.fromkeys(wanted):
        yield _header(_blob(layer.digest), layer.size)
        yield layer
        yield _padding(layer.size)
    yield bytes(2 * _BLOCK)


def _oci_layout(root: bytes, tag: str) -> dict[str, bytes]:
    """The files that point to the image's own manifest or index. With them, a containerd store keeps the image's id
    and accepts omitted layers. A classic store ignores them."""
    document = msgspec.json.decode(root)
    kind = "index" if "manifests" in document else "manifest"
    descriptor = {
        "mediaType": document.get("mediaType") or f"application/vnd.oci.image.{kind}.v1+json",
        "digest": digest_of(root),
        "size": len(root),
        "annotations": {"io.containerd.image.name": full_name(tag)},
    }
    return {
        "oci-layout": b'{"imageLayoutVersion":"1.0.0"}',
        "index.json": msgspec.json.encode({"schemaVersion": 2, "manifests": [descriptor]}),
    }


def _blob(digest: str) -> str:
    return f"blobs/sha256/{file_name(digest)}"


def _header(name: str, size: int) -> bytes:
    entry = tarfile.TarInfo(name)
    entry.size = size
    return entry.tobuf(tarfile.GNU_FORMAT)


def _padding(size: int) -> bytes:
    return bytes(-size % _BLOCK)
