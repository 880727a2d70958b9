"""Image sharing on one host: downloads the images that its tasks need from other hosts, and serves its own.

The leader names the hosts that have an image (manager/image_sources.py) and signs a ticket for it.
"""

from __future__ import annotations

import asyncio
import logging
import math
import platform
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from weakref import WeakValueDictionary

import msgspec

from swarm_agent.model.errors import ClusterError
from swarm_agent.model.image.images import ImageOffer, ImageRequest
from swarm_agent.model.transfers import Source, Ticket
from swarm_agent.pki import tls
from swarm_agent.pki.files import NodeCertificate
from swarm_agent.system.background import end, spawn
from swarm_agent.system.engine import EngineError, EngineHttp
from swarm_agent.transfers.connection import TransferServer
from swarm_agent.transfers.threads import run_blocking, threadsafe
from swarm_agent.transfers.tickets import SourceError

from . import exchange
from .archive import EngineArchive
from .arrivals import PULLED, Arrival, Arrivals
from .cache import LayerCache
from .exchange import ImageUnavailable
from .platforms import can_run, may_be_content
from .receiving import Receiver
from .references import ImageInfo, digest_in, find, name_for, repository
from .spares import CopyTooLarge, OwnLayers, Spares, SpareWriter

log = logging.getLogger(__name__)

ROUTE = "/v1/image"
AT_ONCE = 4
"""Maximum number of concurrent image downloads."""

MAX_STALLED_ROUNDS = 3
"""A transfer fails after this many rounds over all sources without progress."""

PAUSE = 1.0  # seconds between rounds
CLEANUP_INTERVAL = 15.0  # seconds between cleanups of unused cached layers
LEADER_TIMEOUT = 2.5  # seconds to wait for a leader before falling back to the registry
UNDECIDED_TIMEOUT = 60.0  # seconds to wait for a busy host that may have the image
SHORT_ID = 12


@dataclass(eq=False)
class ImageSharing:
    """Downloads images from other hosts and serves them."""

    folder: Path
    engine: EngineHttp
    post: Callable[[str, bytes, float], Awaitable[bytes]]  # a request to the leader (LeaderClient.post)
    certificate: Callable[[], NodeCertificate]
    key: Callable[[], str]  # the public key of the leader's signatures
    port: int  # the gossip port, which transfers also use

    def __post_init__(self) -> None:
        self._archive = EngineArchive(Path(self.engine.socket))
        self.spares = Spares(self.folder / "spares")
        self.doubts_spares = False  # one could not be read
        self._cache = LayerCache(self.folder / "layers", self._archive, self.spares)
        self.arrivals = Arrivals(self.folder, self.engine)
        self.arrived = asyncio.Event()  # set when the engine has got an image
        self._downloads = asyncio.Semaphore(AT_ONCE)
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()  # by image id
        self._work: set[asyncio.Task[None]] = set()

    async def start(self) -> None:
        """Remove files that an earlier process left, and start the periodic cleanup. Raises OSError."""
        await asyncio.to_thread(self._cache.open)
        spawn(self._work, self._cleanup_loop(), "image cleanup")

    async def stop(self) -> None:
        """Stop the cleanup and the downloads that `order` started."""
        await end(*self._work)

    async def _cleanup_loop(self) -> None:
        while True:
            await asyncio.sleep(CLEANUP_INTERVAL)
            self._cache.evict_expired()

    def free_cache(self) -> None:
        """Remove cached layers early, because the disk is short."""
        self._cache.evict_expired(CLEANUP_INTERVAL)

    # --- for this host's tasks ---------------------------------------------------------------------------------------

    async def present(self, reference: str) -> str:
        """The image's name on this host, to create a container from; "" when it is not here. Raises EngineError."""
        return await self.choose_name(reference, await self.inspect(reference))

    async def inspect(self, reference: str) -> ImageInfo | None:
        """Return the engine's image of this reference. Raises EngineError."""
        return await find(self.engine, reference)

    async def choose_name(self, reference: str, info: ImageInfo | None) -> str:
        """Return the same as `present`, from the result of `inspect`. Raises EngineError."""
        if info is not None and self._is_usable(info, reference):
            return name_for(info, reference)
        if (info := await self.arrivals.find(reference)) is not None and self._is_usable(info, reference):
            return name_for(info, f"{reference.partition('@')[0]}@{info.id}")
        return ""

    def _is_usable(self, info: ImageInfo, reference: str) -> bool:
        """An older agent accepted images of any architecture. One that a user put here may be meant for an emulator."""
        return (
            info.id not in self.arrivals or may_be_content(reference) or can_run(platform.machine(), info.architecture)
        )

    async def pulled(self, reference: str, before: str = "") -> None:
        """Note a pull. `before`: the id that the reference had, if any. A name that the host's owner had stays the
        owner's. Raises EngineError."""
        if before and before not in self.arrivals.known:
            return
        if (info := await find(self.engine, reference)) is not None and info.id != before:
            tag, now = "" if digest_in(reference) else reference, time.time()
            self.arrivals.add(info.id, Arrival(tag, reference, now, way=PULLED, came=now))
            self.arrived.set()

    @asynccontextmanager
    async def pulling(self, reference: str, inspected: ImageInfo | None = None) -> AsyncIterator[None]:
        """Note what the block pulls. `inspected`: the image, if the caller has just found it. Raises EngineError."""
        before = inspected or await self.inspect(reference)
        if before is not None and before.id in self.arrivals.known:
            # The containerd store finds an image by its digest alone, also under another repository's name.
            names = (*(before.repo_tags or ()), *(before.repo_digests or ()))
            before = before if repository(reference) in map(repository, names) else None
        yield
        await self.pulled(reference, before.id if before else "")

    async def offer(self, reference: str, *, everywhere: bool = False) -> ImageOffer:
        """Find the hosts that have the image. With `everywhere`, ask all hosts, not only managers. A task fails if
        that finds nothing, so that request also waits for a busy leader."""
        timeout = UNDECIDED_TIMEOUT if everywhere else LEADER_TIMEOUT
        return await self._ask(ImageRequest(reference=reference, everywhere=everywhere), timeout)

    async def _ask(self, request: ImageRequest, timeout: float = 4 * LEADER_TIMEOUT) -> ImageOffer:
        deadline = time.monotonic() + UNDECIDED_TIMEOUT
        while True:
            offer = await self._ask_once(request, timeout)
            if not offer.is_undecided or time.monotonic() >= deadline:
                return offer
            await asyncio.sleep(PAUSE)

    async def _ask_once(self, request: ImageRequest, timeout: float) -> ImageOffer:
        try:
            answer = await self.post(ROUTE, msgspec.json.encode(request), timeout)
            return msgspec.json.decode(answer, type=ImageOffer)
        except ClusterError as error:
            return ImageOffer(reason=f"cannot ask the leader for sources: {error}")

    async def get(self, reference: str, offer: ImageOffer, report: Callable[[str], None]) -> str:
        """Download an offered image from other hosts and return its local name. `report` receives progress texts.
        Raises EngineError, also if no host can provide the image."""
        async with self._downloads:
            try:
                name = await self._get(reference, offer, threadsafe(report))
            except EngineError as failure:
                await self._ask(ImageRequest(reference=reference, done=True, error=str(failure)))
                raise
            await self._ask(ImageRequest(reference=reference, done=True))
            return name

    async def _get(self, reference: str, offer: ImageOffer, report: Callable[[str], None]) -> str:
        if offer.ticket is None:
            raise ImageUnavailable(offer.reason or "no host has the image")
        image = offer.ticket.subject
        # An image has one entry in the cache, so a second download would remove the files of the first.
        lock = self._locks.setdefault(image, asyncio.Lock())
        is_second = lock.locked()  # as for a migration and a prefetch that give one build two names
        async with lock:
            if is_second and digest_in(reference) and (name := await self.present(reference)):
                return name
            receiver = Receiver(image, await self._tag(image, reference), self._archive, self._cache, report)
            try:
                if not await self._load_spare(receiver):
                    await self._try_sources(receiver, ImageRequest(reference=reference, everywhere=True), offer)
                info = await find(self.engine, receiver.tag)
                if info is None:
                    raise ImageUnavailable("the image is missing from the engine after it was loaded")
            except BaseException:
                self._cache.drop(image)  # other hosts may wait for it here
                raise
            self.arrivals.add(info.id, Arrival(receiver.tag, reference, time.time(), came=time.time()))
            self.arrived.set()
        return receiver.tag

    async def _load_spare(self, receiver: Receiver) -> bool:
        """Whether this host's own spare could supply the image. An engine may need a second attempt with all layers."""
        if (spare := await asyncio.to_thread(self.spares.layers, receiver.image)) is None:
            return False
        for _ in range(2):
            try:
                await run_blocking(partial(receiver.download, OwnLayers(*spare), "this host"))
            except (OSError, SourceError) as failure:
                log.info("image %s could not be loaded from its spare copy: %s", receiver.tag, failure)
            else:
                return True
        self.doubts_spares = True
        return False

    async def await_download(self, image: str) -> None:
        """Wait until no task downloads the image with this id."""
        async with self._locks.setdefault(image, asyncio.Lock()):
            pass

    async def make_spare(self, image: str, reference: str, limit: float = math.inf) -> None:
        """Store an image from this host's engine, or else from other hosts. Raises EngineError and OSError, and
        CopyTooLarge if that would copy more than `limit` bytes."""
        writer, own = SpareWriter(self.spares, image, limit), ""
        try:
            if (info := await find(self.engine, image)) is not None:
                return await run_blocking(partial(self._export, image, info.size, writer))
        except ImageUnavailable:
            raise
        except (EngineError, OSError, SourceError) as failure:
            own = f"cannot copy the image from the engine: {failure}; "
        request = ImageRequest(reference=reference, spare=True)
        try:
            await self._try_sources(writer, request, await self._ask(request))
        except ImageUnavailable as failure:
            raise ImageUnavailable(f"{own}{failure}") from failure

    def _export(self, image: str, size: int, writer: SpareWriter) -> None:
        """Copy from the engine's store, else from a recent transfer, else with `docker save`. Runs in a thread."""
        if stored := self._archive.find_in_store(image):
            writer.download(OwnLayers(*stored), "this host")
            return
        if size > writer.limit:  # `docker save` copies all layers
            raise CopyTooLarge
        if cached := self._cache.exported(image):
            with suppress(OSError, SourceError):  # the cache may remove them meanwhile
                writer.download(cached, "this host")
                return
        with tempfile.TemporaryDirectory(dir=self.folder / "layers") as scratch:
            writer.download(OwnLayers(*self._archive.layers(image, Path(scratch))), "this host")

    async def _try_sources(self, receiver: Receiver | SpareWriter, request: ImageRequest, offer: ImageOffer) -> None:
        """Download from one source after the other until the image is loaded. Ask for new sources after each round."""
        failures: dict[str, str] = {}  # node id → why
        names: dict[str, str] = {}
        reference, stalled = request.reference, 0
        while offer.ticket is not None and stalled < MAX_STALLED_ROUNDS:
            before = receiver.received
            for source in offer.sources:
                names[source.node_id] = source.hostname
                try:
                    await run_blocking(partial(self._download, receiver, source, offer.ticket))
                except (OSError, SourceError) as failure:
                    log.info("image %s from %s: %s", reference, source.hostname, failure)
                    failures[source.node_id] = str(failure) or type(failure).__name__
                else:
                    log.info("got image %s from %s", reference, source.hostname)
                    return
            stalled = 0 if receiver.received > before else stalled + 1
            await asyncio.sleep(PAUSE)
            offer = await self._ask(msgspec.structs.replace(request, failures=failures))
        reasons = [f"{names[node_id]}: {reason}" for node_id, reason in failures.items()]
        raise ImageUnavailable("; ".join([*reasons, *filter(None, [offer.reason])]) or "no host has the image")

    def _download(self, receiver: Receiver | SpareWriter, source: Source, ticket: Ticket) -> None:
        """Runs in a thread."""
        context = tls.client_context(self.certificate())
        receiver.download(exchange.LayerClient((source.address, self.port), context, ticket), source.hostname)

    async def _tag(self, image: str, reference: str) -> str:
        """The tag for an incoming image: the declared one, or a longer one if a user's image has that name. The copy
        of a registry's image gets a longer one too: it has no registry digest, so it would pass for a local build."""
        name = reference.partition("@")[0]
        if ":" not in name.rpartition("/")[2]:
            return f"{name}:{image.removeprefix('sha256:')[:SHORT_ID]}"
        there = await find(self.engine, name)
        is_free = there is None or there.id == image or self.arrivals.has_given(there.id, name)
        if is_free and digest_in(reference) in ("", image):
            return name
        return f"{name}-{image.removeprefix('sha256:')[:SHORT_ID]}"

    def order(self, reference: str) -> None:
        """Start downloading an image that a manager ordered for this host."""
        spawn(self._work, self._order(reference), f"get {reference}")

    async def _order(self, reference: str) -> None:
        try:
            if await self.present(reference):
                await self._ask(ImageRequest(reference=reference, done=True))
            else:
                await self.get(reference, await self.offer(reference, everywhere=True), lambda progress: None)
        except EngineError as error:
            log.warning("cannot get image %s: %s", reference, error)

    # --- for other hosts ---------------------------------------------------------------------------------------------

    async def serve(self, writer: asyncio.StreamWriter, proven: Callable[[], object]) -> None:
        """Serve images on a connection whose greeting has been read."""
        context = tls.server_context(self.certificate())
        server = TransferServer(exchange.IMAGES, context, self.key(), self._cache.respond)
        await server.accept(writer, proven)
