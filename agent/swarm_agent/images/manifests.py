"""Writes the manifest of an image whose lowest layers the engine already has in another image, its base. Pure.

The manifest names those layers as this engine stores them. So a containerd store can load the image without them, and
can save it later.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from .contents import Contents, Layer, digest_of

_OCI = "application/vnd.oci.image."
PLAIN = f"{_OCI}layer.v1.tar"
GZIP = f"{PLAIN}+gzip"


def add_manifest(
    configuration: bytes, base: Contents | None, omitted: int, added: Sequence[Layer], media_type: str
) -> Contents:
    """Return the image that has the `added` layers, of this media type, on top of the lowest `omitted` layers of
    `base`. The caller must have compared all layers with the configuration."""
    layers = [*(base.layers[:omitted] if base else ()), *added]
    media_types = [*(_list_media_types(base)[:omitted] if base else ()), *[media_type] * len(added)]
    manifest = {
        "schemaVersion": 2,
        "mediaType": f"{_OCI}manifest.v1+json",
        "config": _describe_blob(f"{_OCI}config.v1+json", Layer(digest_of(configuration), len(configuration))),
        "layers": list(map(_describe_blob, media_types, layers)),
    }
    return Contents([msgspec.json.encode(manifest), configuration], layers)


def _list_media_types(contents: Contents) -> list[str]:
    """Return each layer's media type. A classic store has no manifest, and its layers are uncompressed."""
    if len(contents.documents) == 1:
        return [PLAIN] * len(contents.layers)
    return [layer["mediaType"] for layer in msgspec.json.decode(contents.documents[-2])["layers"]]


def _describe_blob(media_type: str, blob: Layer) -> dict[str, object]:
    return {"mediaType": media_type, "digest": blob.digest, "size": blob.size}
