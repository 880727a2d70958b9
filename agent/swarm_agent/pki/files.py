"""Certificates and keys on disk: `root.crt`, `node.crt`, `node.key` in one folder that only root may read.

After a crash, each file is either the old or the new one. Certificate and key must change together, so a new key is
first written beside the old one, as `node.key.next`. Then the certificate is replaced, and then the key. `load` picks
the key that matches the certificate.

The key file may be locked (locking.py).
"""

from __future__ import annotations

import base64
import contextlib
import os
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property
from pathlib import Path

from swarm_agent.model.objects import NodeTLSInfo
from swarm_agent.system.reserve import RESERVE

from . import locking
from .authority import Identity, identity_of_pem, is_key_of, issuer_of, validity


def write_private(path: Path, content: bytes) -> None:
    """Write a file that only its owner may read. After a crash it is either the old or the new one."""
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    temporary = path.with_name(path.name + ".new")
    with open(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
        os.fchmod(file.fileno(), 0o600)
        file.write(content)
        file.flush()
        os.fsync(file.fileno())
    os.replace(temporary, path)
    sync_folder(path.parent)


def write_vital(path: Path, content: bytes) -> None:
    """Write a private file without which the agent or a repair cannot go on. On a full disk it uses the reserve."""
    RESERVE.retry(path, lambda: write_private(path, content))


def sync_folder(path: Path) -> None:
    """Make renames in a folder durable."""
    folder = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)


@dataclass(frozen=True)
class NodeCertificate:
    """A node's certificate (with its chain to the root), its key, and the root bundle it trusts; all PEM."""

    root: str
    cert: str
    key: str

    def __repr__(self) -> str:
        return "NodeCertificate(…)"  # keeps the key out of exception texts and logs

    @cached_property
    def identity(self) -> Identity:
        return identity_of_pem(self.cert)

    @cached_property
    def valid_until(self) -> datetime:
        return validity(self.cert)[1]

    @cached_property
    def tls_info(self) -> NodeTLSInfo:
        """The trusted roots and the certificate's issuer, as the node reports them."""
        subject, key = issuer_of(self.cert, self.root) or (b"", b"")
        issuer_subject = base64.b64encode(subject).decode()
        issuer_key = base64.b64encode(key).decode()
        return NodeTLSInfo(trust_root=self.root, cert_issuer_subject=issuer_subject, cert_issuer_public_key=issuer_key)

    def save(self, folder: Path, lock: bytes | None = None) -> None:
        """Write root, certificate and key. The key is encrypted if `lock` is given."""
        write_vital(folder / "root.crt", self.root.encode())
        write_vital(folder / "node.key.next", locking.wrap(self.key.encode(), lock))
        write_vital(folder / "node.crt", self.cert.encode())
        os.replace(folder / "node.key.next", folder / "node.key")
        sync_folder(folder)

    def save_key(self, folder: Path, *locks: bytes | None) -> None:
        """Write the key file alone. Each of the locks opens it."""
        write_vital(folder / "node.key", locking.wrap_for(self.key.encode(), locks))
        (folder / "node.key.next").unlink(missing_ok=True)  # an interrupted `save` left it with an earlier lock
        sync_folder(folder)

    @classmethod
    def load(cls, folder: Path, lock: bytes | None = None) -> NodeCertificate | None:
        """Load what `save` wrote; None if it is missing or incomplete. Raises Locked if the unlock key is wrong."""
        try:
            root, cert = ((folder / name).read_text() for name in ("root.crt", "node.crt"))
        except FileNotFoundError:
            return None
        for name in ("node.key.next", "node.key"):
            with contextlib.suppress(FileNotFoundError):
                key = locking.unwrap((folder / name).read_bytes(), lock).decode()
                if is_key_of(key, cert):
                    return cls(root, cert, key)
        return None
