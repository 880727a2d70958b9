"""Knot, an authoritative DNS server that takes signed updates (RFC 2136). It needs root, because it uses port 53."""

from __future__ import annotations

import base64
import contextlib
import subprocess
from collections.abc import Mapping
from pathlib import Path

import dns.exception
import dns.message
import dns.query

from tests.support import programs
from tests.support.waiting import eventually

KEY = base64.b64encode(b"a key that only these tests use.").decode()
SETTINGS = """
server:
  rundir: {folder}
  listen: {address}@53
database:
  storage: {folder}
key:
  - id: acme
    algorithm: hmac-sha256
    secret: {key}
acl:
  - id: texts
    key: acme
    action: update
    update-type: TXT
template:
  - id: default
    storage: {folder}
    acl: texts
zone:
"""


class Knot:
    """`zones` has each zone's records besides its SOA and its first name server. `options` is the cluster's secret."""

    def __init__(self, folder: Path, address: str, zones: Mapping[str, str]) -> None:
        self.address, self._zones, self._settings = address, zones, folder / "knot.conf"
        self.options = f"auth_token=hmac-sha256:acme:{KEY}\nddns_server={address}\n"
        listed = "".join(f"  - domain: {zone}\n" for zone in zones)
        self._settings.write_text(SETTINGS.format(folder=folder, address=address, key=KEY) + listed)
        for zone, records in zones.items():
            head = f"$TTL 60\n@ SOA ns root 1 60 60 600 60\n@ NS ns\nns A {address}\n"
            (folder / f"{zone}.zone").write_text(f"{head}{records}\n")

    def __enter__(self) -> Knot:
        program = programs.from_debian("knot", "usr/sbin/knotd", "trixie")
        self._process = subprocess.Popen([program, "--config", self._settings], stdout=subprocess.DEVNULL)
        eventually(self._is_up)
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.wait()

    def _is_up(self) -> bool:
        with contextlib.suppress(OSError, dns.exception.DNSException):
            return all(self._ask(zone, "SOA") for zone in self._zones)
        return False

    def _ask(self, name: str, kind: str) -> list[str]:
        reply = dns.query.tcp(dns.message.make_query(name, kind), self.address, timeout=30)
        return [one.to_text().strip('"') for found in reply.answer if found.rdtype.name == kind for one in found]

    def texts(self, name: str) -> list[str]:
        """A name's TXT records. It follows a CNAME, as a CA's resolver does."""
        return self._ask(next(iter(self._ask(name, "CNAME")), name), "TXT")
