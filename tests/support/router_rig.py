"""The agent's router with a real HAProxy on loopback. Small web servers stand in for tasks."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import os
import re
import socket
import ssl
import subprocess
import tempfile
from datetime import UTC, datetime, timedelta
from pathlib import Path

import aiohttp
import pytest
from aiohttp import web
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from msgspec.structs import replace

from swarm_agent.dataplane.consumers import Consumers
from swarm_agent.model.network.rows import AddressRow, EndpointRow
from swarm_agent.model.objects import Network
from swarm_agent.model.routing.route_messages import HttpRoute, RouterReport, RouteTable, ServedCertificate
from swarm_agent.model.session import Welcome
from swarm_agent.model.specs import NetworkSpec
from swarm_agent.network.plan.tables import NetworkTables
from swarm_agent.router import config, router
from swarm_agent.router.router import Router
from swarm_agent.router.runtime import Runtime
from tests.support import programs
from tests.support.waiting import PATIENCE, until


def certificate(*names, key=None):
    """A self-signed certificate."""
    key = key or ec.generate_private_key(ec.SECP256R1())
    subject, now = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, names[0])]), datetime.now(UTC)
    life = now - timedelta(1), now + timedelta(1)
    builder = x509.CertificateBuilder(subject, subject, key.public_key(), x509.random_serial_number(), *life)
    builder = builder.add_extension(x509.SubjectAlternativeName(map(x509.DNSName, names)), critical=False)
    pem = serialization.Encoding.PEM
    chain = builder.sign(key, hashes.SHA256()).public_bytes(pem)
    secret = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return ServedCertificate(
        id=hashlib.sha256(chain).hexdigest(), names=names, chain=chain.decode(), private_key=secret.decode()
    )


def route(host, service, path="", **more):
    return HttpRoute(host=host, path=path, service_id=service, service_name=f"{service}_name", **more)


def free_ports(count):
    """Ports below the range from which the kernel gives them to clients."""
    found = []
    for port in range(10000 + os.getpid() % 1000 * 10, 32000):
        with contextlib.suppress(OSError), socket.create_server(("", port)):
            found.append(port)
        if len(found) == count:
            break
    return found


class Task:
    """A web server. It describes each request in JSON; /ws echoes, and /stream and /hang wait for `proceed`."""

    def __init__(self, name):
        self.name, self.port = name, 0
        self.seen = []
        self.proceed = asyncio.Event()
        self.frozen = False
        self.failing = {"/fail"}
        self._runner = web.ServerRunner(web.Server(self._answer), shutdown_timeout=0.01)

    async def start(self, address="127.0.0.1"):
        await self._runner.setup()
        await web.TCPSite(self._runner, address, 0).start()
        self.port = self._runner.addresses[0][1]

    async def stop(self):
        await self._runner.cleanup()

    async def _answer(self, request):
        self.seen.append((request.method, request.path))
        if request.path == "/ws":
            peer = web.WebSocketResponse()
            await peer.prepare(request)
            async for message in peer:
                await peer.send_str(message.data)
            return peer
        if request.path == "/stream":
            response = web.StreamResponse()
            await response.prepare(request)
            await response.write(b"first\n")
            await self.proceed.wait()
            await response.write(b"last\n")
            return response
        if self.frozen or request.path == "/hang":
            await self.proceed.wait()
        size = sum([len(chunk) async for chunk in request.content.iter_any()])
        headers = [(name.lower(), value) for name, value in request.headers.items()]
        peer = request.transport.get_extra_info("peername")[1]
        about = {"task": self.name, "path": request.path_qs, "size": size, "headers": headers, "peer": peer}
        return web.json_response(about, status=500 if request.path in self.failing else 200)


class Paths:
    """What the probes have found, and what the other routers announce."""

    def __init__(self):
        self.own, self.others = None, []

    def cut_off(self, tables):
        return tables.unreached

    def other_routers(self, own):
        self.own = own
        return self.others


class Plane:
    """A data plane whose kernel applies everything at once."""

    def __init__(self):
        self.consumers = Consumers()
        self.tables = NetworkTables()
        self.welcomes = []
        self.paths = Paths()
        self.private_key = b""

    def resume(self, message, private_key):
        self.private_key = private_key
        self.welcomes.append(message)

    def liveness(self, node_id):
        return node_id in self.tables.hosts

    async def tables_in_kernel(self, timeout):
        return self.tables


class Rig:
    """Each task is on a host of its own, which has the task's name."""

    def __init__(self, program: Path, folder: Path):
        self.program, self.folder = program, folder
        user = "nobody" if os.geteuid() == 0 else ""
        self.site = config.Site(
            folder / "run", ("127.0.0.1", "::1") if has_ipv6() else ("127.0.0.1",), *free_ports(2), user
        )
        self.plane = Plane()
        self.table = RouteTable()
        self.report = RouterReport()
        self.node_key = "the node's key"
        self.rows, self.tasks = {}, {}
        self.log = folder / "log"
        self.client = aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=False, keepalive_timeout=600))

    async def start_haproxy(self):
        """As the systemd unit does."""
        site = self.site
        site.folder.mkdir(mode=0o700, exist_ok=True)
        if not site.config.exists():
            site.config.write_text(config.idle(site))
        with self.log.open("a") as log:
            command = [self.program, "-W", "-db", "-f", site.config, "-S", f"{site.master_socket},mode,600"]
            self.haproxy = await asyncio.create_subprocess_exec(*command, stdout=log, stderr=subprocess.STDOUT)

    async def stop_haproxy(self):
        if self.haproxy.returncode is None:
            self.haproxy.terminate()
            await self.haproxy.wait()

    async def start_agent(self):
        def publish(report):
            self.report = report

        def publish_answers(report):
            self.findings = report.findings

        self.report, self.findings = RouterReport(), {}
        self.router = Router(
            self.plane, self.folder / "state", lambda: self.node_key, publish, publish_answers, lambda: self.site
        )
        await self.router.start()

    async def close(self):
        await self.client.close()
        await self.router.stop(leave=False)
        await self.stop_haproxy()
        for task in self.tasks.values():
            await task.stop()

    def assign(self, **changes):
        self.table = replace(self.table, digest=os.urandom(8).hex(), **changes)
        self.router.assign(self.table)

    async def serve(self, **changes):
        """Change the table, and wait until HAProxy serves it."""
        self.assign(**changes)
        await self.served()

    async def served(self):
        await until(
            lambda: self.report.digest == self.table.digest and not self.report.error,
            describe=lambda: f"{self.report}\n{self.log.read_text()}",
        )

    async def add_task(self, service, name, address="127.0.0.1"):
        task = self.tasks[name] = Task(name)
        await task.start(address)
        await self.add_row(service, name, task.port, address)
        return task

    async def add_row(self, service, name, port, address="127.0.0.1", **more):
        addresses = (AddressRow("net", address, ""),)
        self.rows[name] = EndpointRow(name, service, service, 1, "", addresses, exposed=(port,), **more)
        await self.publish()

    async def replace_task(self, port):
        """Let another server stand in for the task "a"."""
        await self.add_row("shop", "a", port)

    async def remove_task(self, name):
        """As the worker does: the row becomes inactive, requests end, and the server stops without ceremony."""
        self.rows[name] = replace(self.rows[name], active=False)
        await self.publish()
        await until(lambda: self._is_idle(name))
        await self.tasks.pop(name).stop()
        del self.rows[name]
        await self.publish()

    async def _is_idle(self, name):
        """Whether the present HAProxy process has no request for the task."""
        rows = [
            line.split(",") for line in (await Runtime(self.site.admin_socket).ask("show stat -1 4 -1")).split("\n")
        ]
        return all(row[4] == "0" for row in rows if row[1].startswith(f"{name}."))

    async def publish(self, unreached=()):
        """Hand the rows to the router, and wait for its acknowledgement."""
        hosts = dict.fromkeys(self.rows, "127.0.0.1")
        networks = [Network(id="net", spec=NetworkSpec(ingress=True))]
        own, rows = {"net": "127.0.0.1/8"}, list(self.rows.items())
        self.plane.tables = NetworkTables(networks, own, hosts, rows, unreached=frozenset(unreached))
        self.plane.consumers.update(self.plane.tables, lambda: None)
        assert await self.plane.consumers.wait_applied(30 * PATIENCE) == [], self.report

    def request(self, host, path="/", method="GET", *, plain=False, address="127.0.0.1", headers=(), **more):
        base = f"http://{address}:{self.site.http_port}" if plain else f"https://{address}:{self.site.https_port}"
        headers = [("Host", host), *headers]
        return self.client.request(method, base + path, headers=headers, allow_redirects=False, **more)

    async def text(self, *arguments, **more):
        async with self.request(*arguments, **more) as response:
            return response.status, await response.text()

    async def json(self, *arguments, **more):
        async with self.request(*arguments, **more) as response:
            assert response.status == 200, await response.text()
            return await response.json()

    async def raw(self, head, *, plain=False):
        """The status and the body for a request of HTTP/1.0 that no client has tidied."""
        port, tls = (self.site.http_port, None) if plain else (self.site.https_port, unverified())
        reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=tls)
        with contextlib.closing(writer):
            writer.write(f"{head}\r\n\r\n".encode())
            answer = (await reader.read()).decode()
        return int(answer.split()[1]), answer.partition("\r\n\r\n")[2]

    async def curl(self, host, path, *options):
        fixed = ["-sk", "--noproxy", "*", "--connect-to", f"::127.0.0.1:{self.site.https_port}"]
        curl = await asyncio.create_subprocess_exec("curl", *fixed, *options, f"https://{host}{path}", stdout=-1)
        try:
            return (await curl.communicate())[0].decode()
        finally:
            if curl.returncode is None:
                curl.kill()
                await curl.wait()

    def websocket(self, host):
        return self.client.ws_connect(f"https://127.0.0.1:{self.site.https_port}/ws", headers={"Host": host})

    async def presented(self, name):
        """The certificate that HAProxy presents for a name, as PEM."""
        context = unverified()
        _, writer = await asyncio.open_connection("127.0.0.1", self.site.https_port, ssl=context, server_hostname=name)
        with contextlib.closing(writer):
            return ssl.DER_cert_to_PEM_cert(writer.get_extra_info("ssl_object").getpeercert(binary_form=True))

    async def pid(self):
        reader, writer = await asyncio.open_unix_connection(self.site.admin_socket)
        with contextlib.closing(writer):
            writer.write(b"show info\n")
            return next(line for line in (await reader.read()).splitlines() if line.startswith(b"Pid"))


def unverified():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def has_ipv6():
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return False
    return True


def welcome_of(node):
    return Welcome(
        node=node, cluster_id="c", heartbeat=5, managers=[], gossip_keys=["gossip-key"], gossip_seeds=[], root_ca="",
        data_path_port=1, networks=[], membership=b"\xff",
    )  # fmt: skip


SHOP = route("shop.test", "shop")


@pytest.fixture(scope="module", params=["bookworm", "trixie"])
def haproxy(request):
    return programs.haproxy(request.param)


@pytest.fixture
async def idle(haproxy, monkeypatch):
    monkeypatch.setattr(router, "PERIOD", 0.1)
    monkeypatch.setattr(router, "FAILURES_PERIOD", 0.1)
    with tempfile.TemporaryDirectory() as folder:  # pytest's folders are too long for unix sockets
        rig = Rig(haproxy, Path(folder))
        await rig.start_haproxy()
        await rig.start_agent()
        yield rig
        await rig.close()
        log = rig.log.read_text()
        print(log)
        assert not re.search(r"WARNING].*config|Lua.*runtime error", log)


@pytest.fixture
async def rig(idle):
    """shop.test leads to the task "a"."""
    await idle.serve(routes=(SHOP,), certificates=(certificate("shop.test"),))
    await idle.add_task("shop", "a")
    return idle
