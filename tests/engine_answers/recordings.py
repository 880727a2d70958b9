"""The answers of real engines, for test doubles. recorder.py writes the files, one for each engine and image store."""

import asyncio
import contextlib
import json
from dataclasses import dataclass, field
from pathlib import Path

from aiohttp import web

FOLDER = Path(__file__).parent
REGISTRY = "127.0.0.1:5000"
RECORDINGS = {path.stem: json.loads(path.read_text()) for path in sorted(FOLDER.glob("*.json"))}


def make_digest(number):
    """In a recording, an image's id has the number 1, and any other digest the number 2."""
    return f"sha256:{str(number) * 64}"


def read_image(engine, way, name="", kind="inspected"):
    """Return an engine's answer about an image that came in this way. `name` replaces a local image's own."""
    recorded = RECORDINGS[engine]["images"][way]
    text = json.dumps(recorded[kind])
    if name and name != recorded["name"]:
        assert not way.startswith(("pulled", "pushed")), "the engine derives more than the names from a registry's"
        old, new = (it.rpartition(":")[0] for it in (recorded["name"], name))
        text = text.replace(f'"{recorded["name"]}"', f'"{name}"').replace(f'"{old}@', f'"{new}@')
    return json.loads(text)


def read_error(engine, case):
    """Return the status and the body."""
    status, message = RECORDINGS[engine]["errors"][case]
    return status, {"message": message}


@dataclass
class RecordedEngine:
    """An engine with at most one image, in front of a registry that gives `answer` after `delay` seconds."""

    engine: str = "28.5-classic"
    inspected: dict | None = None
    listed: dict | None = None
    answer: tuple = (500, {"message": "the test has set no answer"})
    anonymous_answer: tuple | None = None  # if it differs
    delay: float = 0
    credentials: list = field(default_factory=list)  # of each question to the registry
    inspections: int = 0

    def hold(self, engine, way, name=""):
        self.engine = engine
        self.inspected = read_image(engine, way, name) | {"Architecture": "amd64", "Os": "linux"}
        self.listed = read_image(engine, way, name, "listed")

    async def handle(self, request):
        status, body = await self._answer(request)
        return web.json_response(body, status=status, headers={"Api-Version": RECORDINGS[self.engine]["api"]})

    async def _answer(self, request):
        if "/distribution/" in request.path:
            self.credentials.append(request.headers.get("X-Registry-Auth"))
            await asyncio.sleep(self.delay)
            return self.answer if self.credentials[-1] else self.anonymous_answer or self.answer
        if request.path == "/images/json":
            return 200, [self.listed] if self.listed else []
        if request.path.startswith("/images/"):
            self.inspections += 1
            return (200, self.inspected) if self.inspected else read_error("28.5-classic", "inspect a missing image")
        return 200, [] if request.path == "/networks" else {}


@contextlib.asynccontextmanager
async def serve_image(socket, engine="", way=""):
    """Yield a RecordedEngine that listens on this path. Without `way`, it has no image."""
    recorded = RecordedEngine()
    if way:
        recorded.hold(engine, way)
    runner = web.ServerRunner(web.Server(recorded.handle, handler_cancellation=True), shutdown_timeout=0.1)
    await runner.setup()
    await web.UnixSite(runner, str(socket)).start()
    try:
        yield recorded
    finally:
        await runner.cleanup()
