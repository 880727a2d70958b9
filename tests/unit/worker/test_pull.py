"""Image pulls are shared and bounded. A failed pull alone does not fail a task."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from typing import Any, cast

import pytest
from msgspec.structs import replace

from swarm_agent.images.sharing import ImageSharing
from swarm_agent.model.image.images import ImageOffer
from swarm_agent.model.transfers import Ticket
from swarm_agent.system.engine import EngineGone, EngineRefusal
from swarm_agent.worker import pull, pull_watch
from swarm_agent.worker.engine_calls import Engine
from swarm_agent.worker.pull import FORGET_SECONDS, Puller, unreachable


class Registry:
    """A fake engine that records pulls and returns the registry's result."""

    def __init__(self, error: EngineRefusal | None = None) -> None:
        self.error = error
        self.pulls: list[tuple[str, str]] = []
        self.asked = asyncio.Semaphore(0)
        self.go = asyncio.Event()
        self.go.set()

    async def pull(self, reference: str, auth: str, progress: Callable[[], None]) -> None:
        self.pulls.append((reference, auth))
        self.asked.release()
        await self.go.wait()
        if self.error is not None:
            raise self.error


class Images:
    """The images that this host and the cluster have."""

    def __init__(self, present: str = "", offer: ImageOffer | None = None) -> None:
        self.name = present
        self.on_offer = offer or ImageOffer(reason="no host has it")
        self.got: list[str] = []

    async def inspect(self, reference: str) -> None:
        return None

    async def choose_name(self, reference: str, info: None) -> str:
        return self.name

    def pulling(self, reference: str, inspected: None) -> contextlib.nullcontext[None]:
        return contextlib.nullcontext()

    async def offer(self, reference: str, *, everywhere: bool = False) -> ImageOffer:
        return self.on_offer

    async def get(self, reference: str, offer: ImageOffer, report: Callable[[str], None]) -> str:
        if offer.ticket is None:
            raise EngineRefusal(404, offer.reason)
        self.got.append(reference)
        report("half of it")
        return "from a host"


def ignore(progress: str) -> None:
    pass


class Clock:
    now = 0.0

    def __call__(self) -> float:
        return self.now


def puller(registry: Registry, images: Images | None = None, clock: Clock | None = None) -> Puller:
    return Puller(cast(Engine, cast(Any, registry)), cast(ImageSharing, images or Images("present")), clock or Clock())


async def test_concurrent_requests_for_an_image_share_one_pull() -> None:
    registry = Registry()
    registry.go.clear()
    pulls = puller(registry)
    waiting = [asyncio.create_task(pulls.fetch("a:1", "", ignore)) for _ in range(5)]
    other = asyncio.create_task(pulls.fetch("a:1", "other password", ignore))
    await registry.asked.acquire()
    await registry.asked.acquire()
    registry.go.set()
    await asyncio.gather(*waiting, other)
    assert registry.pulls == [("a:1", ""), ("a:1", "other password")]


async def test_a_cancelled_request_does_not_abort_the_shared_pull() -> None:
    registry = Registry()
    registry.go.clear()
    pulls = puller(registry)
    one, two = asyncio.create_task(pulls.fetch("a:1", "", ignore)), asyncio.create_task(pulls.fetch("a:1", "", ignore))
    await registry.asked.acquire()
    one.cancel()
    await asyncio.gather(one, return_exceptions=True)
    registry.go.set()
    await two
    assert len(registry.pulls) == 1


async def test_a_digest_that_is_present_is_not_pulled() -> None:
    registry = Registry()
    await puller(registry).fetch("a@sha256:00", "", ignore)
    assert registry.pulls == []
    await puller(registry).fetch("a:1", "", ignore)
    assert registry.pulls == [("a:1", "")]


async def test_an_unreachable_registry_is_skipped_for_a_while() -> None:
    registry = Registry(EngineRefusal(500, "Get https://x/v2/: dial tcp: lookup x: no such host"))
    clock = Clock()
    pulls = puller(registry, clock=clock)
    await pulls.fetch("x.io/a:1", "", ignore)
    await pulls.fetch("x.io/b:1", "", ignore)
    assert registry.pulls == [("x.io/a:1", "")]
    await pulls.fetch("y.io/b:1", "", ignore)
    clock.now = FORGET_SECONDS
    await pulls.fetch("x.io/b:1", "", ignore)
    assert [reference for reference, _ in registry.pulls] == ["x.io/a:1", "y.io/b:1", "x.io/b:1"]


async def test_a_refused_pull_is_tried_again_on_the_next_request() -> None:
    registry = Registry(EngineRefusal(404, "manifest for a:1 not found"))
    pulls = puller(registry)
    await pulls.fetch("a:1", "", ignore)
    await pulls.fetch("a:1", "", ignore)
    assert len(registry.pulls) == 2


async def test_a_lost_engine_raises_engine_gone() -> None:
    with pytest.raises(EngineGone):
        await puller(Registry(EngineGone("away"))).fetch("a:1", "", ignore)


OFFER = ImageOffer(ticket=Ticket("n", "sha256:1", 0))
DENIED = EngineRefusal(404, "pull access denied for a")


async def test_an_image_that_was_built_on_the_cluster_needs_no_registry() -> None:
    registry, images = Registry(), Images(offer=replace(OFFER, exact=True))
    assert await puller(registry, images).fetch("a:1@sha256:1", "", ignore) == "from a host"
    assert registry.pulls == []


async def test_the_registry_is_asked_before_other_hosts() -> None:
    images = Images(offer=OFFER)
    assert await puller(Registry(), images).fetch("a:1", "", ignore) == "a:1"
    assert images.got == []
    told: list[str] = []
    assert await puller(Registry(DENIED), images).fetch("a:1", "", told.append) == "from a host"
    assert images.got == ["a:1"] and told == ["half of it"]


async def test_a_local_image_is_used_when_the_registry_has_none() -> None:
    images = Images("a:1", OFFER)
    assert await puller(Registry(DENIED), images).fetch("a:1", "", ignore) == "a:1"
    assert images.got == []


async def test_an_image_that_nobody_has_is_refused_with_all_reasons() -> None:
    with pytest.raises(EngineRefusal, match=r"^No such image: a:1 \(pull access denied for a; no host has it\)$"):
        await puller(Registry(DENIED), Images()).fetch("a:1", "", ignore)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("dial tcp 1.2.3.4:443: i/o timeout", True),
        ("net/http: request canceled while waiting for connection", True),
        ("pull access denied for x, repository does not exist", False),
        ("unauthorized: authentication required", False),
    ],
)
def test_which_errors_mean_an_unreachable_registry(text: str, expected: bool) -> None:
    assert unreachable(EngineRefusal(500, text)) is expected


class Lost(Images):
    """The leader names a host that has removed the image."""

    async def get(self, reference: str, offer: ImageOffer, report: Callable[[str], None]) -> str:
        raise EngineRefusal(404, "no other host has it")


async def test_a_failed_transfer_falls_back_to_the_registry() -> None:
    images = Lost(offer=replace(OFFER, exact=True))
    assert await puller(Registry(), images).fetch("a:1@sha256:1", "", ignore) == "a:1@sha256:1"
    with pytest.raises(EngineRefusal, match=r"\(no other host has it; pull access denied for a\)$"):
        await puller(Registry(DENIED), images).fetch("a:1@sha256:1", "", ignore)


class Slots:
    """An engine with three download slots. A pull that waits for one reports that once."""

    def __init__(self) -> None:
        self.slots = asyncio.Semaphore(3)

    async def pull(self, reference: str, auth: str, progress: Callable[[], None]) -> None:
        if reference.startswith("dead.io/"):
            await asyncio.Event().wait()
        progress()
        async with self.slots:
            await asyncio.sleep(0.1)
            progress()


async def test_pulls_that_wait_for_a_slot_all_arrive_and_a_dead_registry_fails(monkeypatch) -> None:
    monkeypatch.setattr(pull, "STALL_ABSENT", 0.02)
    pulls, names = puller(cast(Any, Slots()), Images()), [f"large{number}:1" for number in range(10)]
    dead, *got = await asyncio.gather(
        *(pulls.fetch(name, "", ignore) for name in ("dead.io/a:1", *names)), return_exceptions=True
    )
    assert got == names
    assert "silent" in str(dead) and "0.02 s" in str(dead)


async def test_a_download_that_hangs_ends_without_blocking_its_registry(monkeypatch) -> None:
    monkeypatch.setattr(pull_watch, "STALL_STARTED", 0.01)
    engine = Slots()
    engine.slots = asyncio.Semaphore(0)
    pulls = puller(cast(Any, engine), Images())
    for name in ("a:1", "b:1"):
        with pytest.raises(EngineRefusal, match="no progress"):
            await pulls.fetch(name, "", ignore)


PINNED = "x.io/a@sha256:00"


async def test_a_task_joins_a_prefetch() -> None:
    registry = Registry()
    registry.go.clear()
    pulls = puller(registry, Images())
    early = asyncio.create_task(pulls.prefetch(PINNED, "login"))
    await registry.asked.acquire()
    task = asyncio.create_task(pulls.fetch(PINNED, "login", ignore))
    await asyncio.sleep(0)
    registry.go.set()
    await early
    assert await task == PINNED and registry.pulls == [(PINNED, "login")]


@pytest.mark.parametrize("joins", [True, False])
async def test_a_failed_prefetch_does_not_fail_a_task(joins: bool) -> None:
    class Flaky(Registry):
        async def pull(self, reference: str, auth: str, progress: Callable[[], None]) -> None:
            self.error = None if self.pulls else EngineRefusal(500, "dial tcp: lookup x.io: no such host")
            await super().pull(reference, auth, progress)

    registry = Flaky()
    registry.go.clear()
    pulls = puller(registry, Images())
    early = asyncio.create_task(pulls.prefetch(PINNED, ""))
    await registry.asked.acquire()
    asyncio.get_running_loop().call_soon(registry.go.set)
    if not joins:
        await early
    assert await pulls.fetch(PINNED, "", ignore) == PINNED
    await early


async def test_a_task_does_not_wait_behind_the_prefetch_of_another_image() -> None:
    registry = Registry()
    registry.go.clear()
    pulls = puller(registry, Images())
    early = [asyncio.create_task(pulls.prefetch(image, "")) for image in ("large@sha256:11", PINNED)]
    await registry.asked.acquire()
    assert len(registry.pulls) == 1
    registry.go, stuck = asyncio.Event(), registry.go
    registry.go.set()
    assert await pulls.fetch(PINNED, "", ignore) == PINNED
    stuck.set()
    await asyncio.gather(*early)


class RefusingRegistry(Registry):
    """Answers each pull with a login with `refusal`, and the others with `error`."""

    def __init__(self, refusal: EngineRefusal, error: EngineRefusal | None = None) -> None:
        super().__init__(error)
        self.refusal = refusal

    async def pull(self, reference: str, auth: str, progress: Callable[[], None]) -> None:
        if not auth:
            return await super().pull(reference, auth, progress)
        self.pulls.append((reference, auth))
        raise self.refusal


@pytest.mark.parametrize(
    "message", ["unauthorized: incorrect username or password", "authentication required - the token has expired"]
)
async def test_a_public_image_is_pulled_without_a_login_that_the_registry_refuses(message: str) -> None:
    registry = RefusingRegistry(EngineRefusal(500, message))
    assert await puller(registry, Images()).fetch("a:1", "dead", ignore) == "a:1"
    assert registry.pulls == [("a:1", "dead"), ("a:1", "")]


async def test_the_refusal_of_the_login_is_reported_if_the_image_is_private() -> None:
    registry = RefusingRegistry(EngineRefusal(401, "token expired"), EngineRefusal(404, "pull access denied"))
    with pytest.raises(EngineRefusal, match="token expired") as raised:
        await puller(registry, Images()).fetch("a:1", "dead", ignore)
    assert "access denied" not in str(raised.value) and len(registry.pulls) == 2


@pytest.mark.parametrize(
    ("auth", "message"), [("", "unauthorized"), ("good", "manifest unknown"), ("good", "dial tcp: i/o timeout")]
)
async def test_no_other_failure_repeats_the_pull(auth: str, message: str) -> None:
    registry = Registry(EngineRefusal(500, message))
    await puller(registry).fetch("a:1", auth, ignore)
    assert len(registry.pulls) == 1
