"""A host's real logs and search process, over files that are written and rotated as the engine does it."""

import json
import shutil
import time

import pytest

from swarm_agent.logs.host import FOLDER, HostLogs
from swarm_agent.model.objects import Task
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.stack.logs import LogQuery
from swarm_agent.model.times import rfc3339


def record(text, stream="stdout", at=0):
    stamp = rfc3339(at or time.time_ns())[:-1].rstrip("0").rstrip(".") + "Z"
    line = json.dumps({"log": text, "stream": stream, "time": stamp}, separators=(",", ":"))
    return line.replace("<", "\\u003c").encode() + b"\n"


class Container:
    def __init__(self, folder):
        folder.mkdir(parents=True)
        self.file = folder / "c-json.log"
        self.file.touch()

    def append(self, data):
        with self.file.open("ab") as file:
            file.write(data)

    def say(self, *lines, at=0):
        self.append(b"".join(record(f"{line}\n", at=at) for line in lines))

    def rotate(self):
        names = [self.file.with_name(self.file.name + suffix) for suffix in ("", ".1", ".2")]
        for source, target in ((names[1], names[2]), (names[0], names[1])):
            if source.exists():
                source.rename(target)
        self.file.touch()

    def remove(self):
        shutil.rmtree(self.file.parent)


class Host:
    def __init__(self, folder):
        folder.mkdir(exist_ok=True)
        self.folder, self.root, self.notices = folder, folder / FOLDER / "node", []
        self.start()

    def start(self, budget=10**9, days=7):
        self.logs = HostLogs("node", lambda: self.folder, self.folder / "state", budget, days)
        self.logs.start()

    async def stop(self, leave=False):
        await self.logs.stop(leave=leave)
        self.logs._thread.shutdown()

    async def restart(self, **settings):
        await self.stop()
        self.start(**settings)

    async def run(self, task_id, service="web", stack="shop", slot=1, options=None):
        container = Container(self.folder / "containers" / task_id)
        task = Task(id=task_id, slot=slot, service_name=f"{stack}_{service}", service_labels={STACK: stack})
        await self.logs.keep(task, container.file, options or {}, has_ended=True)
        return container

    async def entries(self, stack="shop", purge="", **query):
        answer = b"".join([chunk async for chunk in self.logs.search(LogQuery(stack=stack, **query), purge)])
        self.sources, *entries = [json.loads(line) for line in answer.splitlines() if line]
        self.notices = [entry["Text"] for entry in entries if "Notice" in entry]
        return [entry for entry in entries if "Notice" not in entry]

    async def texts(self, *arguments, **query):
        return [entry["Text"] for entry in await self.entries(*arguments, **query)]

    def files(self, pattern):
        return list(self.root.glob(f"*/*/{pattern}"))


@pytest.fixture
async def host(tmp_path):
    host = Host(tmp_path)
    yield host
    await host.stop()
