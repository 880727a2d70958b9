"""An edit costs only its own layer. The image stores are real folders, and the engine is a fake that cannot save."""

import asyncio
import base64
import contextlib
import gzip
import io
import json
import os
import shutil
import tarfile
import threading
from pathlib import Path

import msgspec
import pytest

from swarm_agent.images import containerd_store, spares, upkeep
from swarm_agent.images.archive import EngineArchive
from swarm_agent.images.contents import Contents, Layer, check, digest_of, file_name
from swarm_agent.images.exchange import ImageUnavailable, LayerRequest
from swarm_agent.images.sharing import ImageSharing
from swarm_agent.model.host.disks import SPACE, DiskRoom
from swarm_agent.model.image.image_copies import ImageOrders
from swarm_agent.model.transfers import Ticket
from swarm_client.project import builder
from tests.support.waiting import until

BASE = os.urandom(2_000_000)
LITTLE = len(BASE) // 10


def write_file(path, data):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)


def make_configuration(*layers, architecture="amd64", **more):
    rootfs = {"diff_ids": list(map(digest_of, layers))}
    return msgspec.json.encode({"architecture": architecture, "rootfs": rootfs, **more})


class FakeEngine:
    def __init__(self, folder):
        self.root, self.socket, self.images = folder / "data", folder / "engine.sock", {}
        self.blobs = self.root / "containerd/daemon" / containerd_store.BLOBS

    def answer(self, path):
        fixed = {"/info": {"DockerRootDir": str(self.root)}, "/images/json": list(self.images.values())}
        return fixed[path] if path in fixed else self.images[path.split("/")[2]]

    async def get(self, kind, path):
        return msgspec.convert(self.answer(path), kind)

    def list_image(self, image, layers):
        self.images[image] = {"Id": image, "Architecture": "amd64", "RootFS": {"Layers": list(map(digest_of, layers))}}
        return image

    def add_blob(self, data):
        write_file(self.blobs / file_name(digest_of(data)), data)
        return {"mediaType": "stored", "digest": digest_of(data), "size": len(data)}

    def add_manifest(self, *layers, **platform):
        blobs = [self.add_blob(gzip.compress(layer, 0, mtime=0)) for layer in layers]
        configuration = self.add_blob(make_configuration(*layers, **platform))
        return self.add_blob(msgspec.json.encode({"config": configuration, "layers": blobs}))

    def add_containerd(self, *layers):
        return self.list_image(self.add_manifest(*layers)["digest"], layers)

    def add_classic(self, *layers):
        store, chain, configuration = self.root / "image/overlay2", "", make_configuration(*layers)
        write_file(store / "imagedb/content/sha256" / file_name(digest_of(configuration)), configuration)
        for layer in layers:
            chain = digest_of(f"{chain} {digest_of(layer)}".encode()) if chain else digest_of(layer)
            record = json.dumps({"type": 2, "payload": base64.b64encode(layer).decode()}).encode()
            write_file(store / "layerdb/sha256" / file_name(chain) / "tar-split.json.gz", gzip.compress(record, 0))
            write_file(store / "layerdb/sha256" / file_name(chain) / "cache-id", b"files")
        return self.list_image(digest_of(configuration), layers)


@pytest.fixture
def engine(tmp_path, monkeypatch):
    engine = FakeEngine(tmp_path)
    monkeypatch.setattr(EngineArchive, "_json", lambda self, path: engine.answer(path))
    monkeypatch.setattr(containerd_store, "DEFAULT_ROOT", tmp_path / "default")
    monkeypatch.setattr(containerd_store, "SETTINGS", tmp_path / "config.toml")
    return engine


@pytest.fixture
async def host(engine, tmp_path):
    host = ImageSharing(tmp_path / "images", engine, None, None, None, 0)
    await host.start()
    yield host
    await host.stop()


def count_bytes(folder="self"):
    """Return the bytes that this process, or this thread, has read and written."""
    return [int(line.split()[1]) for line in Path("/proc", folder, "io").read_text().splitlines()[:2]]


def serve_top_layer(host, image):
    def ask(digest):
        chunks = []
        list(host._cache.prepare(image))
        host._cache.serve(LayerRequest(Ticket("node", image, 0), digest), lambda size, sent: chunks.extend(sent))
        return b"".join(chunks)

    check(image, contents := msgspec.json.decode(ask(""), type=Contents))
    assert digest_of(ask(contents.layers[-1].digest)) == contents.layers[-1].digest


@pytest.mark.parametrize("add", [FakeEngine.add_classic, FakeEngine.add_containerd])
async def test_a_transfer_and_a_spare_copy_do_not_touch_the_base(engine, host, add):
    first, edited = add(engine, BASE, b"one"), add(engine, BASE, b"two")
    await host.make_spare(first, "app")
    before = sum(count_bytes())
    serve_top_layer(host, edited)
    await host.make_spare(edited, "app", LITTLE)
    assert sum(count_bytes()) - before < LITTLE
    host.spares.scrub()
    assert host.spares.complete() == {first, edited}


@pytest.mark.parametrize("root", ["default", "configured", "unknown"])
def test_the_store_of_a_system_containerd_is_found(engine, tmp_path, root):
    containerd_store.SETTINGS.write_text(f'root = "{tmp_path}/configured"' if root == "configured" else "not TOML")
    engine.blobs = tmp_path / root / containerd_store.BLOBS
    assert bool(EngineArchive(engine.socket).find_in_store(engine.add_containerd(b"one"))) == (root != "unknown")


def test_only_the_engines_platform_is_read_from_an_index(engine):
    def find_among(*manifests):
        index = engine.add_blob(msgspec.json.encode({"manifests": manifests}))
        return EngineArchive(engine.socket).find_in_store(engine.list_image(index["digest"], [b"one"]))

    own, not_pulled = engine.add_manifest(b"one"), {"digest": digest_of(b"absent"), "size": 6}
    others = [not_pulled, engine.add_manifest(b"one", architecture="arm64"), engine.add_manifest(b"attestation")]
    assert find_among(*others, own)[0].configuration == make_configuration(b"one")
    assert find_among(*others) is None
    assert find_among(own, engine.add_manifest(b"one", variant="v3")) is None


def test_an_image_with_a_missing_or_resized_blob_is_left_to_docker_save(engine):
    image = engine.add_containerd(b"one")
    for blob in list(engine.blobs.iterdir()):
        data = blob.read_bytes()
        blob.write_bytes(data + b" ")
        assert EngineArchive(engine.socket).find_in_store(image) is None
        blob.unlink()
        assert EngineArchive(engine.socket).find_in_store(image) is None
        blob.write_bytes(data)


def test_an_image_from_a_classic_store_names_the_blobs_of_a_containerd_store(engine):
    archive, layers = EngineArchive(engine.socket), [b"base", b"two"]
    base, _ = archive.find_in_store(engine.add_containerd(b"base", b"one"))
    received = Contents([make_configuration(*layers)], [Layer(digest_of(layer), len(layer)) for layer in layers])
    loadable = archive.adapt_to_store(received, archive.present(received.diff_ids), engine.root)
    check(digest_of(loadable.documents[0]), loadable)
    assert loadable.layers == [base.layers[0], received.layers[1]] and loadable.configuration == received.configuration


async def test_a_source_serves_its_spare_copy_after_a_prune(engine, host):
    serve_top_layer(host, image := engine.add_containerd(b"one"))
    await host.make_spare(image, "app")
    shutil.rmtree(engine.blobs)
    with contextlib.suppress(OSError):  # the receiver retries
        serve_top_layer(host, image)
    serve_top_layer(host, image)


async def test_a_small_copy_passes_large_ones_which_copy_their_base_once(engine, host, monkeypatch):
    read, may_continue, large_reads, reports = containerd_store.LayerBlob.read, threading.Event(), [], []

    def read_slowly(blob, offset):
        if blob.layer.size > LITTLE:
            large_reads.append(blob)
            may_continue.wait()
        return read(blob, offset)

    monkeypatch.setattr(containerd_store.LayerBlob, "read", read_slowly)
    monkeypatch.setattr(upkeep, "SMALL_COPY", LITTLE)
    large = {engine.add_containerd(BASE, top): "large" for top in (b"one", b"two")}
    small = engine.add_containerd(b"small")
    keeper = upkeep.ImageUpkeep(host, 3600, reports.append)
    keeper.start()
    try:
        keeper.order(ImageOrders(keep=large))
        await until(lambda: large_reads)
        keeper.order(ImageOrders(keep={**large, small: "small"}))
        await until(lambda: reports and reports[-1].spares == {small})
        may_continue.set()
        await until(lambda: reports[-1].spares == {small, *large})
    finally:
        may_continue.set()
        await keeper.stop()
    assert len(large_reads) == 1 and not any(report.errors for report in reports)


def test_two_copies_cannot_reserve_the_same_space(tmp_path, monkeypatch):
    monkeypatch.setattr(spares, "room_of", lambda folder: {SPACE: DiskRoom(10**11, 10**11)})
    store, one, two = spares.Spares(tmp_path), digest_of(b"one"), digest_of(b"two")
    layers = [Layer(digest_of(b"large"), 6 * 10**10)]
    for image in (one, two):
        store.place(image).mkdir()
    store.reserve_space(one, layers)
    with pytest.raises(ImageUnavailable):
        store.reserve_space(two, layers)
    store.remove(one)
    store.reserve_space(two, layers)


async def test_a_scrub_removes_a_damaged_layer_from_a_spare_copy_that_is_made_meanwhile(engine, host, monkeypatch):
    first, edited = engine.add_containerd(b"base"), engine.add_containerd(b"base", b"two")
    await host.make_spare(first, "app")
    loop = asyncio.get_running_loop()

    def find_damage(path):
        asyncio.run_coroutine_threadsafe(host.make_spare(edited, "app"), loop).result()
        return False

    monkeypatch.setattr(spares, "_is_intact", find_damage)
    await asyncio.to_thread(host.spares.scrub)
    assert not host.spares.complete()


@pytest.mark.parametrize("top", [b"line", bytes(LITTLE)], ids=["estimated", "underestimated"])
def test_a_local_build_writes_the_base_to_disk_only_if_a_needed_layer_was_skipped(tmp_path, monkeypatch, top):
    listing = json.dumps([{"Config": "config", "Layers": ["base", "top"]}]).encode()
    files = {"base": BASE, "top": top, "config": make_configuration(BASE, top), "manifest.json": listing}
    with tarfile.open(tmp_path / "save", "w") as archive:
        for name, data in files.items():
            (member := tarfile.TarInfo(name)).size = len(data)
            archive.addfile(member, io.BytesIO(data))
    (tmp_path / "image").write_text(json.dumps([digest_of(BASE), digest_of(top)]))
    (tmp_path / "history").write_text(f"0\n4\n{len(BASE)}\n")
    (tmp_path / "docker").write_text(f'#!/bin/sh\ncd {tmp_path}; echo "$1" >> calls; exec cat "$1"\n')
    (tmp_path / "docker").chmod(0o755)
    monkeypatch.setattr(builder, "TAR_HEADERS", 1000)
    engine = builder.LocalEngine()
    engine.environment = {"PATH": f"{tmp_path}:{os.defpath}"}
    recipes = {"build": {"folder": "", "tags": ["app"], "taken": {"id": "id"}}}
    before = count_bytes("thread-self")[1]
    with builder.LocalBuilder(engine, recipes, {}, None, False).pack_upload("build", lambda layers: 1) as upload:
        assert gzip.decompress(Path(upload.name).read_bytes().partition(b"\n")[2]) == top
    assert count_bytes("thread-self")[1] - before < LITTLE
    assert (tmp_path / "calls").read_text().count("save") == (1 if top == b"line" else 2)
