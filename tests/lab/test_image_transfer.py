"""Image transfer between hosts, with real TLS and a real engine, while sources fail in various ways.

All "hosts" share one engine. The sources save the image first. Then the test removes it from the engine and fetches it
from the sources.
"""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import os
import subprocess
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from pathlib import Path

import msgspec
import pytest

from swarm_agent.gossip.seal import Keyring
from swarm_agent.gossip.streams import StreamServer
from swarm_agent.images import containerd_store
from swarm_agent.images.archive import EngineArchive
from swarm_agent.images.cache import LayerCache
from swarm_agent.images.cleanup import ImageCleaner, Retention
from swarm_agent.images.contents import digest_of
from swarm_agent.images.exchange import GREETING, LayerRequest
from swarm_agent.images.inventory import list_images
from swarm_agent.images.sharing import ImageSharing
from swarm_agent.model.image.images import ImageOffer, ImageRequest
from swarm_agent.model.transfers import Source, Ticket
from swarm_agent.pki import authority
from swarm_agent.pki.authority import Authority, Identity
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.pki.row_signatures import new_key, public_key, sign_ticket
from swarm_agent.system.engine import EngineHttp, EngineRefusal
from swarm_agent.transfers import connection
from tests.support.private_engine import IMAGE, PrivateEngine, missing

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing() or "-")

NOW = datetime.datetime.now(datetime.UTC)
MEGABYTE = 1_000_000
SIZE = 30 * MEGABYTE


class Cluster:
    """Stands in for the leader: provides certificates, tickets and the list of sources."""

    def __init__(self, engine: PrivateEngine, folder: Path) -> None:
        self.engine = EngineHttp(str(engine.socket))
        self.folder = folder
        self.root = Authority.create(NOW)
        self.key = new_key()
        self.image = ""
        self.sources: list[Source] = []
        self.told: list[ImageRequest] = []
        self.port = 0

    def member(self, name: str, folder: Path | None = None) -> ImageSharing:
        key = authority.new_key()
        identity = Identity(name, "worker", "cluster1")
        cert = self.root.issue(authority.new_signing_request(key), identity, NOW, datetime.timedelta(days=1))
        certificate = NodeCertificate(self.root.cert, cert, key)
        place = folder or self.folder / name
        return ImageSharing(place, self.engine, self.post, lambda: certificate, lambda: public_key(self.key), self.port)

    async def post(self, path: str, body: bytes, patience: float = 0) -> bytes:
        self.told.append(msgspec.json.decode(body, type=ImageRequest))
        return msgspec.json.encode(self.offer())

    def offer(self, node_id: str = "target") -> ImageOffer:
        ticket = Ticket(node_id, self.image, int(time.time()) + 60)
        return ImageOffer(ticket=sign_ticket(self.key, ticket), exact=True, sources=self.sources)

    @contextlib.asynccontextmanager
    async def source(self, name: str, address: str, disturb: Callable[[LayerCache], LayerCache] = lambda cache: cache):
        """A host that has saved the image and serves it through the gossip listener."""
        member = self.member(name)
        await member.start()
        for _ in member._cache.prepare(self.image):
            pass
        member._cache = disturb(member._cache)
        streams = StreamServer(
            Keyring(b"cluster1", [bytes(32)]), lambda message: b"", Counter(), {GREETING: member.serve}
        )
        server = await asyncio.start_server(streams.handle, address, self.port)
        self.port = server.sockets[0].getsockname()[1]
        self.sources.append(Source(name, name, address))
        try:
            yield member
        finally:
            server.close()
            await streams.close()
            await member.stop()


@pytest.fixture(scope="module")
def engine() -> Iterator[PrivateEngine]:
    engine = PrivateEngine()
    try:
        engine.start()
        engine.load_image()
        yield engine
    finally:
        engine.close()


@pytest.fixture
async def cluster(engine: PrivateEngine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Cluster]:
    """A cluster with the image app:1, which adds one layer to the engine's base image."""
    # The test removes the image from the engine, so the layers cannot come from the engine's store.
    monkeypatch.setattr("swarm_agent.images.archive.find_layers", lambda root, image: (root / "no store").read_bytes())
    cluster = Cluster(engine, tmp_path)
    build = tmp_path / "build"
    build.mkdir()
    (build / "blob").write_bytes(os.urandom(SIZE))
    (build / "Dockerfile").write_text(f"FROM {IMAGE}\nCOPY blob /blob\n")
    engine.docker("build", "-t", "app:1", str(build))
    cluster.image = engine.docker("image", "inspect", "-f", "{{.Id}}", "app:1")
    yield cluster
    await cluster.engine.close()
    if cluster.image in engine.docker("images", "-q", "--no-trunc"):
        engine.docker("rmi", "-f", cluster.image)


class Disturbed(LayerCache):
    """Serves layers through `pieces`, which can modify, delay or abort the data."""

    def __init__(self, cache: LayerCache, pieces: Callable[[Iterable[bytes]], Iterator[bytes]]) -> None:
        self.__dict__ = cache.__dict__
        self.pieces = pieces
        self.sent = 0

    def serve(self, request: LayerRequest, send: Callable[[int, Iterable[bytes]], None]) -> None:
        def changed(size: int, pieces: Iterable[bytes]) -> None:
            send(size, self.counted(self.pieces(pieces)) if request.digest else pieces)

        super().serve(request, changed)

    def counted(self, pieces: Iterable[bytes]) -> Iterator[bytes]:
        for piece in pieces:
            self.sent += len(piece)
            yield piece


async def fetched(cluster: Cluster, engine: PrivateEngine, folder: Path | None = None) -> list[str]:
    """Remove the image from the engine and fetch it again. Return the progress messages."""
    engine.docker("rmi", "-f", "app:1")
    assert cluster.image not in engine.docker("images", "-q", "--no-trunc", "--all")
    target = cluster.member("target", folder)
    await target.start()
    progress: list[str] = []
    try:
        reference = f"app:1@{cluster.image}"
        assert await target.present(reference) == ""
        assert await target.get(reference, cluster.offer(), progress.append) == "app:1"
        assert await target.present(reference) == "app:1"
        assert engine.docker("image", "inspect", "-f", "{{.Id}}", "app:1") == cluster.image
        assert engine.docker("run", "--rm", "--network", "none", "app:1", "stat", "-c", "%s", "/blob") == str(SIZE)
        assert cluster.told[-1].done and not cluster.told[-1].error
        assert not any(entry.arriving for entry in target._cache._entries.values()), "its files would stay for ever"
        return progress
    finally:
        await target.stop()


def test_layers_from_the_engine_store_match_docker_save(
    engine: PrivateEngine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With links, long names and names that are not UTF-8, and a file that a later layer removes."""
    tree = tmp_path / "tree"
    (tree / ("long" * 30) / ("name" * 30)).mkdir(parents=True)
    (tree / ("long" * 30) / "file").write_bytes(os.urandom(3 * MEGABYTE))
    (tree / "hard").hardlink_to(tree / ("long" * 30) / "file")
    (tree / "soft").symlink_to("/etc")
    (Path(os.fsdecode(os.fsencode(tree) + b"/\xff"))).write_text("not UTF-8")
    (tmp_path / "Dockerfile").write_text(f"FROM {IMAGE}\nCOPY tree /tree\nRUN rm /tree/hard; touch /new\n")
    engine.docker("build", "--network", "none", "-t", "odd:1", str(tmp_path))
    image = engine.docker("image", "inspect", "-f", "{{.Id}}", "odd:1")
    monkeypatch.setattr(containerd_store, "SETTINGS", engine.folder / "containerd.toml")
    archive = EngineArchive(engine.socket)
    stored, layers = archive.find_in_store(image)
    saved = archive._save(image, tmp_path)
    assert stored == saved and len(layers) == 3
    for layer in layers:
        content = b"".join(layer.read())
        assert digest_of(content) == layer.layer.digest
        assert b"".join(layer.read(layer.layer.size // 2)) == content[layer.layer.size // 2 :]
    engine.docker("rmi", "odd:1")


async def test_only_the_layer_that_is_missing_is_sent(cluster: Cluster, engine: PrivateEngine) -> None:
    counted: list[Disturbed] = []

    def count(cache: LayerCache) -> LayerCache:
        counted.append(Disturbed(cache, iter))
        return counted[0]

    async with cluster.source("host1", "127.0.0.1", count):
        progress = await fetched(cluster, engine)
    assert SIZE < counted[0].sent < SIZE + MEGABYTE
    assert progress[0].endswith("of 30 MB from host1")


async def test_a_transfer_continues_from_another_source_at_the_same_byte(
    cluster: Cluster, engine: PrivateEngine
) -> None:
    stocks: list[Disturbed] = []

    def dies(pieces: Iterable[bytes]) -> Iterator[bytes]:
        for number, piece in enumerate(pieces):
            if number == 10:
                raise ConnectionError("the host lost its power")
            yield piece

    def disturb(pieces: Callable[[Iterable[bytes]], Iterator[bytes]]) -> Callable[[LayerCache], LayerCache]:
        return lambda cache: stocks.append(Disturbed(cache, pieces)) or stocks[-1]  # type: ignore[func-returns-value]

    async with (
        cluster.source("host1", "127.0.0.1", disturb(dies)),
        cluster.source("host2", "127.0.0.2", disturb(iter)),
    ):
        await fetched(cluster, engine)
    first, second = stocks
    assert 0 < first.sent < SIZE and 0 < second.sent < SIZE


async def test_wrong_bytes_never_reach_the_engine_as_an_image(cluster: Cluster, engine: PrivateEngine) -> None:
    def planted(pieces: Iterable[bytes]) -> Iterator[bytes]:
        for piece in pieces:
            yield piece[:-1] + b"!"

    async with (
        cluster.source("host1", "127.0.0.1", lambda cache: Disturbed(cache, planted)),
        cluster.source("host2", "127.0.0.2"),
    ):
        await fetched(cluster, engine)


async def test_another_source_takes_over_from_a_slow_one(
    cluster: Cluster, engine: PrivateEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connection, "SLOW_SECONDS", 0.3)

    def slow(pieces: Iterable[bytes]) -> Iterator[bytes]:
        for piece in pieces:
            time.sleep(0.5)
            yield piece

    disturbed: list[Disturbed] = []

    def disturb(cache: LayerCache) -> LayerCache:
        disturbed.append(Disturbed(cache, slow))
        return disturbed[0]

    async with cluster.source("host1", "127.0.0.1", disturb), cluster.source("host2", "127.0.0.2"):
        await fetched(cluster, engine)
    assert disturbed[0].sent < SIZE / 2


async def test_an_image_is_not_cleaned_up_while_it_arrives(
    cluster: Cluster, engine: PrivateEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The transfer takes longer than unused layers are kept."""

    def slow(pieces: Iterable[bytes]) -> Iterator[bytes]:
        for piece in pieces:
            time.sleep(0.02)
            yield piece

    async with cluster.source("host1", "127.0.0.1", lambda cache: Disturbed(cache, slow)) as source:
        await source.stop()  # only the target cleans up
        monkeypatch.setattr("swarm_agent.images.cache.TTL", 0)
        monkeypatch.setattr("swarm_agent.images.sharing.CLEANUP_INTERVAL", 0.02)
        await fetched(cluster, engine)


class Malformed(Disturbed):
    def serve(self, request: LayerRequest, send: Callable[..., None]) -> None:
        send("no size", ())


class NegativeSize(Disturbed):
    def serve(self, request: LayerRequest, send: Callable[..., None]) -> None:
        send(-1, ())


class NeverReady(Disturbed):
    def prepare(self, image: str) -> Iterator[None]:
        while True:
            time.sleep(0.05)
            yield


@pytest.mark.timeout(60)
@pytest.mark.parametrize("hostile", [Malformed, NegativeSize, NeverReady])
async def test_a_hostile_source_cannot_block_the_next_one(
    cluster: Cluster, engine: PrivateEngine, monkeypatch: pytest.MonkeyPatch, hostile: type[Disturbed]
) -> None:
    monkeypatch.setattr(connection, "ANSWER_TIMEOUT", 1)
    async with (
        cluster.source("host1", "127.0.0.1", lambda cache: hostile(cache, iter)),
        cluster.source("host2", "127.0.0.2"),
    ):
        await fetched(cluster, engine)


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    """A file system of 20 MB."""
    folder = tmp_path / "small"
    folder.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=20m", "tmpfs", str(folder)], check=True)
    yield folder
    subprocess.run(["umount", "-l", str(folder)], check=True)


async def test_a_full_disk_is_reported(cluster: Cluster, engine: PrivateEngine, small_disk: Path) -> None:
    async with cluster.source("host1", "127.0.0.1"):
        with pytest.raises(
            EngineRefusal, match=r"^no space left on device: it needs 30 MB, and 2[\d.]+ MB are free in .*/layers$"
        ):
            await fetched(cluster, engine, small_disk / "images")
    assert "no space left" in cluster.told[-1].error


async def test_a_layer_that_disappears_after_the_check_is_still_sent(
    cluster: Cluster, engine: PrivateEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    present = EngineArchive.present
    monkeypatch.setattr(EngineArchive, "present", lambda self, *question: present(self, *question) + 1)
    async with cluster.source("host1", "127.0.0.1"):
        await fetched(cluster, engine)


async def test_only_the_node_named_in_the_ticket_gets_the_image(cluster: Cluster, engine: PrivateEngine) -> None:
    async with cluster.source("host1", "127.0.0.1"):
        engine.docker("rmi", "-f", "app:1")
        thief = cluster.member("thief")
        await thief.start()
        with pytest.raises(EngineRefusal, match="host1: the leader did not let node thief have this image"):
            await thief.get(f"app:1@{cluster.image}", cluster.offer("target"), lambda text: None)
        assert not thief._cache._entries, "other hosts would wait for an image that does not come"
        await thief.stop()


async def test_unused_images_from_other_hosts_are_removed_and_own_ones_stay(
    cluster: Cluster, engine: PrivateEngine
) -> None:
    async with cluster.source("host1", "127.0.0.1"):
        await fetched(cluster, engine)
    engine.docker("run", "-d", "--name", "user", "--network", "none", "app:1")
    await sweep(cluster, 100)
    assert "app:1" in engine.docker("images", "--format", "{{.Repository}}:{{.Tag}}")
    engine.docker("rm", "-f", "user")
    await sweep(cluster, 105)
    assert "app:1" in engine.docker("images", "--format", "{{.Repository}}:{{.Tag}}")
    await sweep(cluster, 111)
    assert engine.docker("images", "--format", "{{.Repository}}:{{.Tag}}") == IMAGE


async def sweep(cluster: Cluster, seconds: float) -> None:
    """Clean up as a restarted agent would, at this second of the next day. It has no orders and keeps images 10 s."""
    cleaner = ImageCleaner(cluster.engine, cluster.member("target").arrivals)
    now = NOW.timestamp() + 86400 + seconds
    await cleaner.sweep(await list_images(cluster.engine), Retention(None, 10), now, at_once=True)


async def test_an_image_that_arrived_under_two_names_is_removed(cluster: Cluster, engine: PrivateEngine) -> None:
    async with cluster.source("host1", "127.0.0.1"):
        await fetched(cluster, engine)
        await cluster.member("target").get("job:1", cluster.offer(), lambda text: None)
    assert {"app:1", "job:1"} < set(engine.docker("images", "--format", "{{.Repository}}:{{.Tag}}").split())
    await sweep(cluster, 100)
    assert engine.docker("images", "--format", "{{.Repository}}:{{.Tag}}") == IMAGE
