"""Send ten thousand mangled requests to the real front door's socket, with the real control API and store behind it.

The test takes each call of the endpoint table (api/calls.py) in turn and mangles a valid body. It
drops, doubles or misspells fields, changes their type, puts numbers out of range, or sends half a document or none.
It also mangles paths, queries, versions, content types and framing. It then checks three things:

- every 500 response is one that Swarm also gives;
- no rejected request changed the store;
- no asyncio tasks, files or memory leaked.

A failure message names the seed. test_fuzz.py fuzzes the handlers alone with Hypothesis, which finds the smallest
document that breaks them.
"""

from __future__ import annotations

import asyncio
import base64
import copy
import gc
import json
import logging
import os
import random
import string
import tracemalloc
from typing import Any
from urllib.parse import quote

import pytest

from swarm_agent.api.calls import CALLS
from swarm_agent.model.objects import Cluster, Config, Network, Node, Secret, Service, Task
from tests.support.waiting import until
from tests.unit.api.kit import NODE_ID, Door
from tests.unit.api.swarm_story import EVERYTHING, web

KINDS = (Cluster, Node, Service, Task, Network, Secret, Config)
REQUESTS = 10_000

SWARMS_OWN_500 = (
    "rpc error: code = Unknown desc = ",  # a version conflict or an invalid constraint
    "Invalid ",  # invalid filter values
    "Bad parameters: you must choose at least one stream",
    "tail value must be",
    "negative tail values",
    "could not parse ",
)

ODD: list[Any] = [
    None, True, False, 0, -1, 1, 2**31, 2**53, 2**63 - 1, 2**63, 2**64,
    -(2**63) - 1, 1e300, 0.5, "", "web", "\0", "é\ud800",
    "a" * 300,
    "../..", "🐳", [], {}, [None], {"": ""}, [[[[]]]], {"Name": {"Name": "Name"}}, "node.role==worker", "99999h",
]  # fmt: skip

RIGHT: dict[str, Any] = {
    "/services/create": EVERYTHING,
    "/swarm-agent/v1/images/next": EVERYTHING,
    "/swarm-agent/v1/validate": {"Changes": [{"Service": web()}, {"Network": {"Name": "n"}}, {"RemoveService": "web"}]},
    "/services/{id}/update": web(),
    "/swarm-agent/v1/access-keys": {
        "Name": "ci",
        "PublicKey": "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI" + "A" * 43,
        "Grant": {"Role": "deploy", "Stacks": ["shop"], "Allow": ["bind=/srv"]},
        "ExpiresAt": "2999-01-01",
    },
    "/swarm-agent/v1/releases": {
        "ID": "a" * 24,
        "Stack": "shop",
        "Purpose": "deploy",
        "User": "u",
        "Entry": {"Commit": "c", "Restores": 1, "SmokeTests": ["shop_web"], "FailureActions": {"shop_web": "pause"}},
        "Terms": {"Timeout": 1, "Waits": True, "Spared": ["shop_web"], "LocalImages": ["a@sha256:1"]},
        "Steps": [
            {"Action": "create", "Kind": "secret", "Name": "shop_key", "Secret": {"Name": "shop_key", "Data": "YQ=="}},
            {"Action": "follow", "Kind": "service", "Name": "shop_web", "Needs": {"db": "healthy"}},
            {"Action": "remove", "Kind": "config", "Name": "conf", "Target": "x", "Before": ["web"]},
        ],
        "Total": 3,
    },
    "/swarm-agent/v1/releases/{id}/cancel": {"User": "u", "Force": True},
    "/swarm-agent/v1/variables/{id}": {"Set": {"A": {"Data": "b", "Files": [".env"]}}, "Remove": ["B"], "User": "u"},
    "/swarm-agent/v1/variables/{id}/history/purge": {"Names": ["A"]},
    "/swarm-agent/v1/previews": {"Project": "web", "Branch": "a", "Hosts": ["a.p.test"], "MustExist": False},
    "/swarm-agent/v1/preview-setups/{id}": {"Domain": "p.test", "Limit": 5, "Lifetime": 60, "Memory": 2**29},
    "/swarm-agent/v1/maintenance/{id}": {"Settings": {"Allow": ["::1"], "RetryAfter": 9, "Page": "a"}, "User": "u"},
    "/swarm-agent/v1/runs": {"Service": "web", "Slot": 1, "Entrypoint": ["sh"], "Args": ["a"], "Env": ["A=b"]},
    "/nodes/{id}/update": {"Role": "manager", "Availability": "active", "Labels": {"a": "b"}, "Name": "n"},
    "/secrets/create": {"Name": "s", "Labels": {"a": "b"}, "Data": "YQ==", "Templating": {"Name": "golang"}},
    "/secrets/{id}/update": {"Name": "key", "Labels": {"a": "b"}},
    "/configs/create": {"Name": "c", "Labels": {"a": "b"}, "Data": "YQ=="},
    "/configs/{id}/update": {"Name": "conf", "Labels": {"a": "b"}},
    "/swarm/update": {
        "Name": "default",
        "Orchestration": {"TaskHistoryRetentionLimit": 5},
        "Raft": {"SnapshotInterval": 10000, "KeepOldSnapshots": 0, "LogEntriesForSlowFollowers": 500},
        "Dispatcher": {"HeartbeatPeriod": 5 * 10**9},
        "CAConfig": {"NodeCertExpiry": 7776000000000000, "ExternalCAs": [{"Protocol": "cfssl", "URL": "https://x"}]},
        "EncryptionConfig": {"AutoLockManagers": True},
    },
    "/swarm/init": {"ListenAddr": "0.0.0.0:2377", "AdvertiseAddr": "10.1.1.1", "Spec": {}, "SubnetSize": 24},
    "/swarm/join": {"ListenAddr": "0.0.0.0:2377", "RemoteAddrs": ["10.1.1.1:2377"], "JoinToken": "t"},
    "/swarm/unlock": {"UnlockKey": "SWMKEY-1-x"},
    # No valid address, because the handler would connect to it.
    "/swarm-agent/v1/offsite": {"Repository": "cluster", "Keys": "k", "Password": "p", "DryRun": True},
    "/swarm-agent/v1/offsite/sync": {"Init": True, "Resume": True},
    "/swarm-agent/v1/state-backups": {"Labels": {"swarm.backup.repository": "cluster", "swarm.backup.password": "s"}},
    "/swarm-agent/v1/volumes/{id}/backups": {"Init": True},
    "/swarm-agent/v1/volumes/{id}/proof": {"Node": "n"},
    "/swarm-agent/v1/volumes/{id}/backups/refresh": {"Node": "n"},
    "/swarm-agent/v1/volumes/{id}/restore": {"Snapshot": "abcd", "To": "new", "Node": "n", "ReplaceGeneration": 1},
    "/networks/create": {
        "Name": "net",
        "Driver": "overlay",
        "Attachable": True,
        "Labels": {"a": "b"},
        "Options": {"x": "y"},
        "IPAM": {"Driver": "default", "Config": [{"Subnet": "10.9.0.0/24", "Gateway": "10.9.0.1"}]},
    },
    "/swarm-agent/v1/volumes/{id}/adopt": {"Node": NODE_ID, "Copy": "", "Empty": True, "Force": True},
    "/swarm-agent/v1/volumes/{id}/move": {"Node": NODE_ID},
    "/swarm-agent/v1/images/builds": {"Stack": "s", "Images": {"sha256:1": ["a:1"]}, "Seconds": 1, "Pulled": ["a"]},
    "/volumes/create": {"Name": "data", "Labels": {"swarm.tier": "fast"}},
    "/containers/create": {"Image": "alpine", "HostConfig": {"NetworkMode": "net"}},
    "/networks/{id}/connect": {"Container": "x", "EndpointConfig": {"Aliases": ["a"]}},
    "/networks/{id}/disconnect": {"Container": "x", "Force": True},
}
STREAMS = ("/events", "/swarm-agent/v1/snapshot", "/swarm-agent/v1/restore")
"""Calls to skip: endless streams, and calls that have their own fuzz tests."""
LEAVES = ("/swarm/leave", "/swarm-agent/v1/managers")
"""Calls to skip because they change whom the node talks to."""


def calls() -> list[tuple[str, str]]:
    """Return the method and path (with {id}) of each call that the front door handles itself."""
    table = [(method, path) for method, path in CALLS if "{path}" not in path]
    return [(method, path) for method, path in table if path not in (*STREAMS, *LEAVES)]


class Mangler:
    """Makes requests from a seed."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng

    def request(self, method: str, path: str, terms: list[str], versions: list[str]) -> bytes:
        """Return the bytes of one randomly mangled request. Its framing is valid, so the server finds its end."""
        rng = self._rng
        body = self._body(path) if method == "POST" else b""
        target = path.replace("{id}", quote(rng.choice([*terms, self._junk()]), safe="") or "x")
        prefix = rng.choice(["", "", "/v1.41", "/v1.30", "/v1.24", "/v1.51", "/v1.99", "/v0.1", "/v99999.1", "/vX"])
        query = "&".join(
            f"{quote(key)}={quote(self._value(key, versions))}" for key in rng.sample(QUERIES, rng.randrange(4))
        )
        kind = rng.choice([*["application/json"] * 12, "text/plain", "", "application/json; charset=utf-8", "x" * 50])
        head = [f"{method} {prefix}{target}{'?' + query if query else ''} HTTP/1.1", "Host: door"]
        if body or rng.random() < 0.1:
            head.append(f"Content-Type: {kind}")
        if rng.random() < 0.05:
            head.append(f"X-Registry-Auth: {base64.b64encode(os.urandom(20)).decode()}")
        if body and rng.random() < 0.2:
            cut = rng.randrange(len(body) + 1)
            chunks = [part for part in (body[:cut], body[cut:]) if part]
            head.append("Transfer-Encoding: chunked")
            body = b"".join(b"%x\r\n%s\r\n" % (len(part), part) for part in chunks) + b"0\r\n\r\n"
        else:
            head.append(f"Content-Length: {len(body)}")
        return "\r\n".join([*head, "Connection: close", "", ""]).encode() + body

    def _body(self, path: str) -> bytes:
        rng = self._rng
        value = copy.deepcopy(RIGHT.get(path, {}))
        for _ in range(rng.choice([0, 1, 1, 1, 2, 3, 8])):
            value = self._mangled(value)
        data = json.dumps(value).encode()
        dice = rng.random()
        if dice < 0.05:
            data = data[: rng.randrange(len(data) + 1)]
        elif dice < 0.08:
            data = bytes(rng.randrange(256) for _ in range(rng.randrange(40)))
        elif dice < 0.10:
            data = b"[" * rng.choice([1, 500, 5000])
        elif dice < 0.11:
            data += b" " * 100_000 + rng.choice([b"", b"{}", b"x"])
        return data

    def _mangled(self, value: Any) -> Any:
        """Make one change at a random place in a document."""
        rng = self._rng
        spots = list(_spots(value))
        if not spots:
            return rng.choice(ODD)
        owner, key = rng.choice(spots)
        what = rng.randrange(6)
        if what == 0 and isinstance(owner, dict):
            owner[rng.choice([str(key).lower(), str(key) + "s", self._junk()])] = owner.pop(key)
        elif what == 1:
            del owner[key]
        elif what == 2:
            owner[key] = [owner[key], owner[key]]
        elif what == 3:
            owner[key] = {"Name": owner[key]}
        else:
            owner[key] = copy.deepcopy(rng.choice(ODD))
        return value

    def _junk(self) -> str:
        return "".join(self._rng.choice(string.printable) for _ in range(self._rng.randrange(1, 12)))

    def _value(self, key: str, versions: list[str]) -> str:
        rng = self._rng
        if key == "version" and rng.random() < 0.7:
            return rng.choice(versions)
        if key == "filters":
            names = ("name", "id", "label", "mode", "role", "service", "node", "desired-state", "scope", "x", "until")
            filters: Any = {rng.choice(names): rng.choice([["web"], {"web": True}, ["\0"], "x", [1], {"a": 1}, None])}
            return json.dumps(rng.choice([filters, filters, filters, [], "x", {"name": {}}]))[
                : rng.choice([999, 999, 8])
            ]
        return rng.choice(
            ["1", "true", "0", "odd", "previous", "spec", "-1", "all", "1.5", "\0", "9" * 30, self._junk()]
        )


QUERIES = [
    "version", "rollback", "registryAuthFrom", "rotateWorkerToken", "rotateManagerToken", "rotateManagerUnlockKey",
    "force", "filters", "status", "insertDefaults", "stdout", "stderr", "tail", "since", "details", "timestamps",
    "scope", "verbose",
]  # fmt: skip


def _spots(value: Any):  # type: ignore[no-untyped-def]
    """Yield (container, key) for every field and list item in a document."""
    items = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else ()
    for key, inner in list(items):
        yield value, key
        yield from _spots(inner)


async def ask(door: Door, data: bytes) -> tuple[int, Any]:
    """Send raw bytes and return the status and JSON of the response."""
    reader, writer = await asyncio.open_unix_connection(str(door.path))
    try:
        writer.write(data)
        answer = await asyncio.wait_for(reader.read(), 30)
    finally:
        writer.close()
    head, _, body = answer.partition(b"\r\n\r\n")
    status = int(head.split(b" ")[1])
    if b"application/json" not in head or data.startswith(b"HEAD"):
        return status, None
    return status, json.loads(body)


def state(door: Door) -> tuple[int, list[Any]]:
    view = door.store.view()
    return view.index, [view.all(kind) for kind in KINDS]


def tasks_and_files() -> tuple[int, int]:
    return len(asyncio.all_tasks()), len(os.listdir("/proc/self/fd"))


async def fill(door: Door) -> None:
    for path, body in (
        ("/services/create", web()),
        ("/secrets/create", {"Name": "key", "Data": "YQ=="}),
        ("/configs/create", {"Name": "conf", "Data": "YQ=="}),
        ("/networks/create", {"Name": "back", "Driver": "overlay"}),
    ):
        status, answer = await door.call("POST", path, body)
        assert status in (201, 409), answer


async def run_requests(door: Door, count: int, seed: int) -> dict[int, int]:
    """Send mangled requests and return the number of responses for each status.

    Requests go one at a time, so each change in the store belongs to a known request.
    """
    mangler, rng = Mangler(random.Random(seed)), random.Random(seed)
    table = calls()
    seen: dict[int, int] = {}
    for number in range(count):
        if number % 250 == 0:
            await fill(door)
        method, path = table[number % len(table)]
        service = door.store.view().all(Service)
        versions = ["1", str(door.store.view().index), *[str(item.version.index) for item in service[:1]]]
        data = mangler.request(method, path, ["web", "key", "conf", "back", NODE_ID, "first", "ingress"], versions)
        before = state(door)
        status, answer = await ask(door, data)
        seen[status] = seen.get(status, 0) + 1
        what = f"request {number} of seed {seed}: {data[:2000]!r}\nanswer {status} {answer}"
        if status >= 400 and method != "HEAD":
            assert isinstance(answer, dict) and answer.get("message"), what
            assert state(door) == before, f"a trace of a refused change\n{what}"
        if status >= 500:
            assert status in (500, 501, 503), what
            assert status != 500 or answer["message"].startswith(SWARMS_OWN_500), what
        if rng.random() < 0.01:
            for kind in KINDS:
                for item in door.store.view().all(kind):
                    json.loads(door.store.encoded(item))
    return seen


@pytest.mark.timeout(300)
async def test_ten_thousand_mangled_requests(swarm: Door, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.WARNING, "swarm_agent.audit")  # pytest would keep its lines in memory
    await run_requests(swarm, 500, seed=1)  # warm up lazy imports and caches
    gc.collect()
    await asyncio.sleep(0.05)  # lets the last connection close; if it is late, the limits are only a little higher
    tasks, files = tasks_and_files()
    tracemalloc.start()
    try:
        await run_requests(swarm, 500, seed=2)
        await purge(swarm)
        gc.collect()
        used = tracemalloc.get_traced_memory()[0]
        seen = await run_requests(swarm, REQUESTS // 10, seed=3)
        await purge(swarm)
        gc.collect()
        grown = tracemalloc.get_traced_memory()[0] - used
    finally:
        tracemalloc.stop()
    for status, more in (await run_requests(swarm, REQUESTS - 1500 - REQUESTS // 10 + 500, seed=4)).items():
        seen[status] = seen.get(status, 0) + more
    assert seen[200] > 200 and seen[400] > 500 and seen[404] > 100, f"the requests miss the point: {seen}"
    await until(  # connections close shortly after their responses
        lambda: (now := tasks_and_files())[0] <= tasks and now[1] <= files,
        describe=lambda: f"tasks and files grew from {(tasks, files)} to {tasks_and_files()}",
    )
    assert grown < 500_000, f"{grown} bytes more after a thousand requests"
    assert "failed" not in caplog.text, caplog.text


async def purge(door: Door) -> None:
    """Remove the objects that the requests created. Clear the raft log, which a real store keeps on disk."""
    for kind in ("services", "secrets", "configs"):
        for item in (await door.call("GET", f"/{kind}"))[1]:
            await door.call("DELETE", f"/{kind}/{item['ID']}")
    await door.call("POST", "/networks/prune")
    door.store.proposer.entries.clear()  # type: ignore[union-attr]
