"""`docker save` archives in the formats of different engine versions."""

from __future__ import annotations

import io
import json
import tarfile
from pathlib import Path

import pytest

from swarm_agent.images.archive import pack, unpack
from swarm_agent.images.contents import Contents, check, digest_of, file_name
from swarm_agent.images.layers import LayerFile

LOW, HIGH = b"low" * 1000, b"high" * 1000
CONFIGURATION = json.dumps({"rootfs": {"diff_ids": [digest_of(LOW), digest_of(HIGH), digest_of(LOW)]}}).encode()


def archive(files: dict[str, bytes], links: dict[str, str] | None = None) -> io.BytesIO:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            tar.addfile(entry, io.BytesIO(data))
        for name, target in (links or {}).items():
            entry = tarfile.TarInfo(name)
            entry.type, entry.linkname = tarfile.SYMTYPE, target
            tar.addfile(entry)
    buffer.seek(0)
    return buffer


def old_engine() -> tuple[str, io.BytesIO]:
    """Up to version 24: a folder for each layer, and a symlink for a repeated layer."""
    listing = [{"Config": "c.json", "Layers": ["a/layer.tar", "b/layer.tar", "c/layer.tar"]}]
    files = {"a/layer.tar": LOW, "a/json": b"{}", "b/layer.tar": HIGH, "c.json": CONFIGURATION}
    files["manifest.json"] = json.dumps(listing).encode()
    return digest_of(CONFIGURATION), archive(files, {"c/layer.tar": "../a/layer.tar"})


def new_engine() -> tuple[str, io.BytesIO]:
    """From version 25: blobs are named by digest, and manifest.json may come before the last layer."""
    names = [f"blobs/sha256/{file_name(digest_of(one))}" for one in (CONFIGURATION, LOW, HIGH)]
    listing = [{"Config": names[0], "Layers": [names[1], names[2], names[1]]}]
    files = dict(zip(names, (CONFIGURATION, LOW, HIGH), strict=True))
    return digest_of(CONFIGURATION), archive({"manifest.json": json.dumps(listing).encode(), **files})


def containerd_store() -> tuple[str, io.BytesIO]:
    """The image's id is the digest of its manifest."""
    image, saved = new_engine()
    manifest = json.dumps({"config": {"digest": image}}).encode()
    with tarfile.open(fileobj=saved) as tar:
        files = {member.name: tar.extractfile(member).read() for member in tar}  # type: ignore[union-attr]
    return digest_of(manifest), archive({f"blobs/sha256/{file_name(digest_of(manifest))}": manifest, **files})


@pytest.mark.parametrize("engine", [old_engine, new_engine, containerd_store])
def test_an_archive_is_unpacked_into_layer_files_and_packed_again(engine, tmp_path: Path) -> None:  # type: ignore[no-untyped-def]
    image, saved = engine()
    contents = unpack(saved, tmp_path, image)
    check(image, contents)
    assert [layer.digest for layer in contents.layers] == [digest_of(LOW), digest_of(HIGH), digest_of(LOW)]
    assert {path.name for path in tmp_path.iterdir()} == {file_name(digest_of(one)) for one in (LOW, HIGH)}
    with tarfile.open(fileobj=io.BytesIO(packed(contents, tmp_path, contents.layers))) as tar:
        (listing,) = json.load(tar.extractfile("manifest.json"))  # type: ignore[arg-type]
        assert listing["RepoTags"] == ["app:1"]
        assert tar.extractfile(listing["Config"]).read() == CONFIGURATION  # type: ignore[union-attr]
        assert [tar.extractfile(name).read() for name in listing["Layers"]] == [LOW, HIGH, LOW]  # type: ignore[union-attr]


def test_layers_that_the_engine_has_are_left_out(tmp_path: Path) -> None:
    image, saved = new_engine()
    contents = unpack(saved, tmp_path, image)
    with tarfile.open(fileobj=io.BytesIO(packed(contents, tmp_path, contents.layers[1:2]))) as tar:
        blobs = {f"blobs/sha256/{file_name(digest_of(one))}" for one in (CONFIGURATION, HIGH)}
        assert set(tar.getnames()) == {"manifest.json", *blobs}


@pytest.mark.parametrize(
    "saved",
    [
        archive({"manifest.json": b'[{"Config": "c.json", "Layers": ["absent.tar"]}]', "c.json": CONFIGURATION}),
        archive({"c.json": CONFIGURATION}),
        io.BytesIO(old_engine()[1].read(2000)),
    ],
    ids=["a layer is missing", "the listing is missing", "the engine stopped"],
)
def test_an_incomplete_archive_is_refused(saved: io.BytesIO, tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="incomplete"):
        unpack(saved, tmp_path, digest_of(CONFIGURATION))


def packed(contents: Contents, folder: Path, wanted) -> bytes:  # type: ignore[no-untyped-def]
    parts = pack(contents, "app:1", [LayerFile(folder, layer, layer.size) for layer in dict.fromkeys(wanted)])
    return b"".join(part if isinstance(part, bytes) else b"".join(part.read()) for part in parts)
