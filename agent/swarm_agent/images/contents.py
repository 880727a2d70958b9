"""The parts of an image, and the proof that they belong to it. Pure.

An image's id is the digest of its configuration, which lists the digests of its layers. In engines with the containerd
image store, the id is the digest of a manifest, which names the configuration. So a chain of documents leads from the
id to each layer, and a host can check what any other host sends.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping
from typing import Any

import msgspec

MAX_DOCUMENT = 4 * 1024 * 1024  # bytes; a configuration has some KiB


class Layer(msgspec.Struct, frozen=True, array_like=True):
    """A layer as an engine saves it: the digest ("sha256:…") and the size of its bytes."""

    digest: str
    size: int


class Contents(msgspec.Struct, frozen=True):
    """An image's parts. `documents` is the chain from the image's id to its configuration. `layers`: lowest first."""

    documents: list[bytes]
    layers: list[Layer]

    @property
    def configuration(self) -> bytes:
        return self.documents[-1]

    @property
    def architecture(self) -> str:
        return str(msgspec.json.decode(self.configuration).get("architecture") or "")

    @property
    def diff_ids(self) -> list[str]:
        """The digests of the unpacked layers. They show which layers an engine already has."""
        rootfs = msgspec.json.decode(self.configuration).get("rootfs") or {}
        return list(rootfs.get("diff_ids") or ())


def digest_of(data: bytes) -> str:
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def file_name(digest: str) -> str:
    """The name of the file with this digest. Raises ValueError for any other text: it could name a path."""
    if not re.fullmatch(r"sha256:[0-9a-f]{64}", digest):
        raise ValueError(f"{digest[:80]!r} is not a SHA-256 digest")
    return digest.removeprefix("sha256:")


def check(image: str, contents: Contents) -> None:
    """Raise ValueError unless these are the contents of the image with this id."""
    expected, document = {image}, None
    stored: list[str] = []
    for data in contents.documents:
        if digest_of(data) not in expected:
            raise ValueError(f"the documents do not belong to image {image}")
        document = msgspec.json.decode(data)
        expected = set(_names(document))
        stored = [layer["digest"] for layer in document.get("layers") or ()] or stored
    if not isinstance(document, dict) or "rootfs" not in document:
        raise ValueError(f"the documents do not lead to the configuration of image {image}")
    diff_ids = contents.diff_ids
    if len(diff_ids) != len(contents.layers):
        raise ValueError(f"image {image} has {len(diff_ids)} layers, not {len(contents.layers)}")
    for layer, digest in zip(contents.layers, stored or diff_ids, strict=True):
        if layer.digest != digest or layer.size < 0:
            raise ValueError(f"layer {layer.digest} does not belong to image {image}")
        file_name(layer.digest)


def proof(image: str, configuration: str, documents: Mapping[str, bytes]) -> list[bytes]:
    """The documents, by digest, that lead from the image's id to its configuration. Raises ValueError."""
    if image not in documents:
        raise ValueError(f"the engine's archive has no document {image}")
    if image == configuration:
        return [documents[image]]
    for name in _names(msgspec.json.decode(documents[image])):
        if name in documents and name != image:
            try:
                return [documents[image], *proof(name, configuration, documents)]
            except ValueError:
                continue  # the manifest of another platform
    raise ValueError(f"image {image} does not name the configuration {configuration}")


def _names(document: Any) -> list[str]:
    """The digests of the documents that a manifest or an index refers to."""
    if not isinstance(document, dict):
        return []
    found = [document.get("config"), *(document.get("manifests") or ())]
    return [str(one["digest"]) for one in found if isinstance(one, dict) and "digest" in one]
