"""Writes an image as an upload: a line of JSON, and then the layers that the cluster lacks, each compressed with gzip.

Layers are known by the digests of their uncompressed bytes. Those are the same in both image stores, unlike ids.
"""

from __future__ import annotations

import base64
import gzip
import json
import shutil
import tarfile
import tempfile
from collections.abc import Iterable
from typing import IO

from ..api.errors import ClientError

_GZIP, _ZSTD = b"\x1f\x8b", b"\x28\xb5\x2f\xfd"


def write_upload(target: IO[bytes], configuration: bytes, layers: Iterable[IO[bytes]]) -> None:
    """Write the upload to `target`.

    Without a configuration, the one layer is all of the image, as with `docker import`. Raises OSError."""
    sizes = []
    with tempfile.TemporaryFile() as packed:
        for layer in layers:
            start, magic = packed.tell(), layer.read(4)
            layer.seek(0)
            if magic == _ZSTD:
                raise OSError("zstd image layers are not supported; use a base image (FROM) with gzip layers")
            if magic.startswith(_GZIP):
                shutil.copyfileobj(layer, packed)
            else:
                with gzip.GzipFile("", "wb", 3, packed, mtime=0) as compressing:
                    shutil.copyfileobj(layer, compressing, 1 << 20)
            sizes.append(packed.tell() - start)
        head = {"Configuration": base64.b64encode(configuration).decode(), "Sizes": sizes}
        target.write(json.dumps(head).encode() + b"\n")
        packed.seek(0)
        shutil.copyfileobj(packed, target)
    target.flush()


def copy_small_files(source: IO[bytes], target: IO[bytes], limit: int) -> None:
    """Copy a tar stream, and skip its files of more than `limit` bytes. Raises OSError and tarfile.TarError."""
    with (
        tarfile.open(fileobj=source, mode="r|", bufsize=1 << 16) as whole,
        tarfile.open(fileobj=target, mode="w") as kept,
    ):
        for member in whole:
            if member.size <= limit:
                kept.addfile(member, whole.extractfile(member) if member.isfile() else None)


class SavedImage:
    """The output of `docker save` for one image. Raises ClientError."""

    def __init__(self, archive: tarfile.TarFile) -> None:
        self._archive = archive
        try:
            (entry,) = json.load(self._open_member("manifest.json"))
            self._configuration = self._open_member(entry["Config"]).read()
            self._layer_names = list(entry["Layers"] or ())
            self.diff_ids: list[str] = json.loads(self._configuration)["rootfs"].get("diff_ids") or []
        except (KeyError, TypeError, ValueError, tarfile.TarError) as error:
            raise ClientError(f"the output of docker save is not one complete image: {error}") from None

    def _open_member(self, name: str) -> IO[bytes]:
        if (file := self._archive.extractfile(name)) is None:
            raise KeyError(name)
        return file

    def write(self, target: IO[bytes], present: int) -> None:
        """Write the upload without the lowest `present` layers. Raises OSError."""
        try:
            layers = [self._open_member(name) for name in self._layer_names[present:]]
        except KeyError as error:
            raise ClientError(f"the output of docker save is not one complete image: {error}") from None
        write_upload(target, self._configuration, layers)
