"""Pebble, Let's Encrypt's ACME server for tests. Debian 13's gives renewal advice; Debian 12's does not."""

from __future__ import annotations

import contextlib
import ipaddress
import json
import os
import ssl
import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path
from urllib.request import urlopen

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID
from dnslib import QTYPE, RR, TXT, A
from dnslib.server import DNSLogger, DNSServer

from tests.support import programs
from tests.support.waiting import eventually
from tests.unit.ports import free_port

ENVIRONMENT = {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0", "PEBBLE_AUTHZREUSE": "100"}
"""Turns off Pebble's random delays and refusals. Like Let's Encrypt, it reuses valid authorizations."""


def pebble(release: str = "trixie") -> Path:
    """A script that runs the Pebble of a Debian release."""
    return programs.from_debian("pebble", "usr/bin/pebble", release)


def self_signed(*names: str, start: float = -1, days: float = 30, key=None) -> tuple[str, str]:
    """A certificate for DNS names or IP addresses, and its key. `start` and `days` count from now, in days."""
    key, now = key or ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "Test issuer")])
    alternatives = [
        x509.IPAddress(ipaddress.ip_address(name)) if name[-1].isdigit() else x509.DNSName(name) for name in names
    ]
    builder = x509.CertificateBuilder(
        subject, subject, key.public_key(), x509.random_serial_number(), now + timedelta(start), now + timedelta(days)
    )
    cert = builder.add_extension(x509.SubjectAlternativeName(alternatives), critical=False).sign(key, hashes.SHA256())
    pem = serialization.Encoding.PEM
    private = key.private_bytes(pem, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption())
    return cert.public_bytes(pem).decode(), private.decode()


def configure(folder: Path, address: str, port: int, management_port: int, http_port: int, **more: object) -> str:
    """Write pebble.json and its server's certificate into the folder in which Pebble will run. Returns the latter."""
    cert, key = self_signed(address)
    (folder / "cert.pem").write_text(cert)
    (folder / "key.pem").write_text(key)
    settings = {
        "listenAddress": f"{address}:{port}",
        "managementListenAddress": f"{address}:{management_port}",
        "certificate": "cert.pem",
        "privateKey": "key.pem",
        "httpPort": http_port,
        "tlsPort": http_port,
        "certificateValidityPeriod": 90 * 86400,
        **more,
    }
    (folder / "pebble.json").write_text(json.dumps({"pebble": settings}))
    return cert


class Pebble:
    """Pebble with a DNS server of its own, which asks `lookup` and `texts`. It fetches challenges from `http_port`."""

    def __init__(self, folder, http_port, release="trixie", address="127.0.0.1", **settings):
        self.folder, self.http_port, self.lookup = folder, http_port, lambda name: []
        self.port, self._management, dns = free_port(), free_port(), free_port()
        cert = configure(folder, address, self.port, self._management, http_port, **settings)
        self.address, self.texts = address, lambda name: []
        self.trust = ssl.create_default_context(cadata=cert)
        self._command = [pebble(release), "-config", "pebble.json", "-dnsserver", f"127.0.0.1:{dns}"]
        self._dns = [DNSServer(self, "127.0.0.1", dns, tcp, DNSLogger(logf=lambda _: None)) for tcp in (False, True)]

    def __enter__(self):
        for server in self._dns:
            server.start_thread()
        self._start()
        return self

    def __exit__(self, *_):
        self._kill()
        for server in self._dns:
            server.stop()
            server.server.server_close()

    def restart(self):
        """Pebble forgets all accounts and orders, and gets a new root."""
        self._kill()
        self._start()

    def _start(self):
        environment = os.environ | ENVIRONMENT
        self.process = subprocess.Popen(self._command, cwd=self.folder, env=environment, stdout=subprocess.DEVNULL)
        self.root = eventually(lambda: self._get(self.port, "/dir") and self._get(self._management, "/roots/0"))

    def _get(self, port, path):
        with (
            contextlib.suppress(OSError),
            urlopen(f"https://{self.address}:{port}{path}", context=self.trust) as answer,
        ):
            return answer.read().decode()

    def _kill(self):
        self.process.kill()
        self.process.wait()

    def resolve(self, request, handler):
        reply = request.reply()
        for address in self.lookup(str(request.q.qname).rstrip(".").lower()) if request.q.qtype == QTYPE.A else ():
            reply.add_answer(RR(request.q.qname, rdata=A(address)))
        for text in self.texts(str(request.q.qname)) if request.q.qtype == QTYPE.TXT else ():
            reply.add_answer(RR(request.q.qname, QTYPE.TXT, rdata=TXT(text)))
        return reply
