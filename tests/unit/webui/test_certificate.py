"""The certificate that the web page generates for itself."""

from __future__ import annotations

import datetime
import socket
from pathlib import Path

import pytest

from swarm_agent.pki.authority import has_name, is_key_of, validity
from swarm_agent.webui import certificate


def test_a_generated_certificate_is_kept_until_it_expires_soon(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STATE_DIRECTORY", str(tmp_path))
    monkeypatch.setattr(certificate, "OPERATORS", (tmp_path / "absent.crt", tmp_path / "absent.key"))
    cert, key = certificate.files()
    first = certificate.fingerprint(cert)
    assert is_key_of(key.read_text(), cert.read_text())
    assert has_name(cert.read_text(), socket.gethostname())
    assert certificate.fingerprint(certificate.files()[0]) == first
    monkeypatch.setattr(certificate, "RENEW", certificate.LIFE * 2)
    assert certificate.fingerprint(certificate.files()[0]) != first


def test_a_certificate_that_is_not_valid_yet_is_replaced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STATE_DIRECTORY", str(tmp_path))
    monkeypatch.setattr(certificate, "OPERATORS", (tmp_path / "absent.crt", tmp_path / "absent.key"))
    now = datetime.datetime.now(datetime.UTC)
    certificate._generate(tmp_path / "page.crt", tmp_path / "page.key", now + datetime.timedelta(days=2))
    assert validity(certificate.files()[0].read_text())[0] < now
