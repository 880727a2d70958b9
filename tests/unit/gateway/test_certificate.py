"""The certificate that the web page generates for itself."""

from __future__ import annotations

import socket
from pathlib import Path

import pytest

from swarm_agent.gateway import certificate
from swarm_agent.pki.authority import has_name, is_key_of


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
