"""Routers on lab hosts, and clients that verify their certificates and never repeat a request."""

from __future__ import annotations

import contextlib
import http.client
import json
import socket
import ssl
import threading
from collections import Counter
from collections.abc import Iterable, Iterator

import yaml

from tests.support.labkit import ROOT, Host
from tests.support.waiting import eventually

UNIT = "/etc/systemd/system/swarm-router.service"


@contextlib.contextmanager
def routers(manager: Host, hosts: Iterable[Host]) -> Iterator[ssl.SSLContext]:
    """Make the hosts routers, as site.yml does, but faster. Yields a context that trusts the cluster's local CA."""
    hosts = list(hosts)
    unit = yaml.safe_load((ROOT / "roles/agent/vars/main.yml").read_text())["agent_router_unit"]
    try:
        for host in hosts:
            host.exec(f"cat > {UNIT} && systemctl daemon-reload && systemctl -q enable --now swarm-router", stdin=unit)
            manager.docker(f"node update --label-add swarm.http.router=true {host.name}")
        yield ssl.create_default_context(cadata=eventually(lambda: manager.exec("swarmctl route ca").out))
    finally:
        for host in hosts:
            remove = f"rm -rf {UNIT} /run/swarm-router; systemctl daemon-reload"
            host.exec(f"systemctl -q disable --now swarm-router; {remove}", check=False)


class Connection(http.client.HTTPSConnection):
    """HTTPS for `name` at a host's address."""

    def __init__(self, host: Host, name: str, trust: ssl.SSLContext, timeout: float = 30) -> None:
        super().__init__(name, timeout=timeout, context=trust)
        self._address, self._trust = host.address, trust

    def connect(self) -> None:
        plain = socket.create_connection((self._address, 443), self.timeout)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.sock = self._trust.wrap_socket(plain, server_hostname=self.host)

    def ask(self, method: str = "GET", path: str = "/", body: bytes | None = None) -> dict:
        """The answer of a `whoami`. Raises ValueError unless its status is 200."""
        try:
            self.request(method, path, body)
            response = self.getresponse()
            text = response.read()
        except http.client.HTTPException as error:
            raise ValueError(repr(error)) from None
        if response.status != 200:
            raise ValueError(f"{response.status} {text.decode()}")
        return json.loads(text)


def ask(host: Host, name: str, trust: ssl.SSLContext, path: str = "/") -> dict:
    with contextlib.closing(Connection(host, name, trust, timeout=10)) as connection:
        return connection.ask(path=path)


class Clients:
    """Two clients for each host send requests on kept-alive connections during a `with` block."""

    def __init__(self, hosts: Iterable[Host], name: str, trust: ssl.SSLContext, method: str = "POST") -> None:
        self.by: Counter[str] = Counter()  # answers by container
        self.failures: list[str] = []
        self._method, self._over = method, threading.Event()
        connections = [(host, Connection(host, name, trust)) for host in hosts for _ in range(2)]
        self._threads = [threading.Thread(target=self._run, args=one, daemon=True) for one in connections]

    def __enter__(self) -> Clients:
        for thread in self._threads:
            thread.start()
        eventually(lambda: self.by.total() > 10)
        return self

    def __exit__(self, *_: object) -> None:
        self._over.set()
        for thread in self._threads:
            thread.join()

    def _run(self, host: Host, connection: Connection) -> None:
        while not self._over.wait(0.02):
            try:
                answer = connection.ask(self._method, body=b"an order" if self._method == "POST" else None)
                self.by[answer["container"]] += 1
            except (OSError, ValueError) as error:
                self.failures.append(f"{host.name}: {error}")
                connection.close()
        connection.close()
