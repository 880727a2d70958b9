"""Encryption of packets and streams with the cluster's keyring, and protection against replay.

    packet = version(1) | session(12) | sequence(8) | AES-256-GCM(payload) + tag(16)

Packets: each process picks a random `session` and counts its packets. The packet key is HMAC-SHA256(cluster key, label,
session). So every sender has its own key and uses the sequence as the nonce, and nonces never repeat. (Random nonces
under one shared key would reach their limit within hours in a large cluster.) The packet header and the cluster label
are authenticated. The label is also part of the key, so clusters stay separate even with equal keys. The sender's id is
in the encrypted payload.

Replay: each session has a window of 1,024 sequence numbers and belongs to one sender. A sender's recent sessions are
all remembered. A new session does not block an older one, or any key holder could silence any node.

Limits: packets of older sessions can be replayed while their key is in the ring. Every fact has a version, so replayed
facts are ignored as outdated. Any key holder can impersonate any node. The leader signs the data that matters.

Streams: both sides send 16 random bytes, and the key is derived from both. Frames are counted per direction. So data
from one connection cannot be replayed in another.
"""

from __future__ import annotations

import hmac
import os
from collections import OrderedDict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

SEAL_VERSION = 1
SESSION_SIZE = 12
HEADER_SIZE = 1 + SESSION_SIZE + 8
OVERHEAD = HEADER_SIZE + 16
KEY_SIZE = 32
WINDOW = 1024
MAX_SESSIONS = 16_384  # cached packet keys of peers
MAX_SENDERS = 16_384
SESSIONS_EACH = 8  # sessions remembered per sender

HELLO_SIZE = 17
FRAME_PLAIN = 64 * 1024
FRAME_LIMIT = FRAME_PLAIN + 1 + 16  # with the flag and the tag
MAX_STREAM_MESSAGE = 32 * 1024 * 1024


class Refused(Exception):
    """A packet or frame was rejected, for example as undecryptable or replayed. The message names a counter."""


class Keyring:
    """The cluster's label and keys. The first key encrypts, all decrypt.

    To rotate without a lost packet: add the new key last everywhere, then move it to the front, then drop the old one.
    """

    def __init__(self, label: bytes, keys: Sequence[bytes]) -> None:
        if len(label) > 255:
            raise ValueError("the cluster label is longer than 255 bytes")
        self.label = label
        self.replace(keys)

    def replace(self, keys: Sequence[bytes]) -> None:
        if not keys:
            raise ValueError("the gossip keyring is empty: at least one key of 32 bytes is needed")
        for key in keys:
            if len(key) != KEY_SIZE:
                raise ValueError(f"a gossip key has {len(key)} bytes, it must have {KEY_SIZE} (AES-256)")
        self.keys = tuple(dict.fromkeys(bytes(key) for key in keys))


def _derive(key: bytes, purpose: bytes, label: bytes, salt: bytes) -> AESGCM:
    info = b"swarm gossip " + purpose + bytes((len(label),)) + label + salt
    return AESGCM(hmac.digest(key, info, "sha256"))


class PacketSealer:
    """Encrypts outgoing packets and decrypts incoming ones. Each sealer has its own random session."""

    def __init__(self, ring: Keyring) -> None:
        self._ring = ring
        self._session = os.urandom(SESSION_SIZE)
        self._sequence = 0
        self._own: tuple[bytes, AESGCM] | None = None
        self._others: OrderedDict[bytes, tuple[bytes, AESGCM]] = OrderedDict()
        self.secondary = 0  # packets opened with a key that is not the first

    def seal(self, payload: bytes) -> bytes:
        key = self._ring.keys[0]
        if self._own is None or self._own[0] != key:
            self._own = (key, _derive(key, b"packet", self._ring.label, self._session))
        self._sequence += 1
        sequence = self._sequence.to_bytes(8, "big")
        header = bytes((SEAL_VERSION,)) + self._session + sequence
        return header + self._own[1].encrypt(b"\0\0\0\0" + sequence, payload, header + self._ring.label)

    def open(self, datagram: bytes) -> tuple[bytes, int, bytes]:
        """Return session, sequence and payload. Raises Refused. An unauthenticated packet changes no state."""
        if len(datagram) < OVERHEAD or datagram[0] != SEAL_VERSION:
            raise Refused("foreign")
        header = datagram[:HEADER_SIZE]
        session, sequence = header[1 : 1 + SESSION_SIZE], header[1 + SESSION_SIZE :]
        for key, cipher in self._ciphers(session):
            try:
                payload = cipher.decrypt(b"\0\0\0\0" + sequence, datagram[HEADER_SIZE:], header + self._ring.label)
            except InvalidTag:
                continue
            self._others[session] = (key, cipher)
            if len(self._others) > MAX_SESSIONS:
                self._others.popitem(last=False)
            self.secondary += key != self._ring.keys[0]
            return session, int.from_bytes(sequence, "big"), payload
        raise Refused("undecryptable")

    def _ciphers(self, session: bytes) -> Iterator[tuple[bytes, AESGCM]]:
        """The candidate keys and ciphers for that session, the cached one first."""
        keys = self._ring.keys
        known = self._others.get(session)
        if known is not None and known[0] in keys:
            yield known
        for key in keys:
            if known is None or key != known[0]:
                yield key, _derive(key, b"packet", self._ring.label, session)


@dataclass(slots=True)
class _ReplayWindow:
    sender: str
    highest: int = 0
    seen: int = 0  # bit i: highest - i was received


class ReplayGuard:
    """Accepts each packet only once."""

    def __init__(self) -> None:
        self._sessions: dict[bytes, _ReplayWindow] = {}
        self._of: OrderedDict[str, tuple[bytes, ...]] = OrderedDict()  # sender: its last sessions, the newest last

    def check(self, session: bytes, sequence: int, sender: str) -> None:
        """Raises Refused("replayed") or Refused("impostor")."""
        window = self._sessions.get(session)
        if window is None:
            known = (*self._of.pop(sender, ()), session)
            self._forget(known[:-SESSIONS_EACH])
            self._of[sender] = known[-SESSIONS_EACH:]
            if len(self._of) > MAX_SENDERS:
                self._forget(self._of.popitem(last=False)[1])
            window = self._sessions[session] = _ReplayWindow(sender)
        elif window.sender != sender:
            raise Refused("impostor")
        ahead = sequence - window.highest
        if ahead > 0:
            window.seen = ((window.seen << ahead) | 1) & ((1 << WINDOW) - 1) if ahead < WINDOW else 1
            window.highest = sequence
            return
        if -ahead >= WINDOW or window.seen >> -ahead & 1:
            raise Refused("replayed")
        window.seen |= 1 << -ahead

    def _forget(self, sessions: Iterable[bytes]) -> None:
        for session in sessions:
            self._sessions.pop(session, None)


class StreamSealer:
    """Encrypts one TCP connection, without I/O: exchanges hellos, then converts messages to frames and back.

    The client seals with its first key. The server finds out which key that was, and answers with the same.
    """

    def __init__(self, ring: Keyring, *, client: bool) -> None:
        self.hello = bytes((SEAL_VERSION,)) + os.urandom(HELLO_SIZE - 1)
        self._ring = ring
        self._client = client
        self._salt = b""
        self._cipher: AESGCM | None = None
        self._sent = 0
        self._received = 0
        self._parts: list[bytes] = []
        self._size = 0

    def greet(self, hello: bytes) -> None:
        """Process the peer's hello."""
        if len(hello) != HELLO_SIZE or hello[0] != SEAL_VERSION:
            raise Refused("foreign")
        self._salt = self.hello + hello if self._client else hello + self.hello
        if self._client:
            self._cipher = _derive(self._ring.keys[0], b"stream", self._ring.label, self._salt)

    def seal(self, message: bytes) -> bytes:
        """Frames (length, sealed bytes) that carry one message."""
        if self._cipher is None:
            raise Refused("foreign")
        frames: list[bytes] = []
        for at in range(0, max(1, len(message)), FRAME_PLAIN):
            end = at + FRAME_PLAIN
            plain = bytes((end >= len(message),)) + message[at:end]  # the flag marks the last frame
            sealed = self._cipher.encrypt(self._nonce(self._client, self._sent), plain, self._ring.label)
            self._sent += 1
            frames.append(len(sealed).to_bytes(4, "big") + sealed)
        return b"".join(frames)

    def open(self, frame: bytes) -> bytes | None:
        """The message that this frame completes, or None. Raises Refused."""
        plain = self._open(self._nonce(not self._client, self._received), frame)
        self._received += 1
        if not plain:
            raise Refused("foreign")
        self._parts.append(plain[1:])
        self._size += len(plain)  # the flag counts too, else frames without content would pile up
        if self._size > MAX_STREAM_MESSAGE:
            raise Refused("oversized")
        if plain[:1] != b"\1":
            return None
        message = b"".join(self._parts)
        self._parts.clear()
        self._size = 0
        return message

    def _open(self, nonce: bytes, frame: bytes) -> bytes:
        """Decrypt a frame. The first frame that the server receives selects the key."""
        derived = (_derive(key, b"stream", self._ring.label, self._salt) for key in self._ring.keys)
        for cipher in derived if self._cipher is None else [self._cipher]:
            try:
                plain = cipher.decrypt(nonce, frame, self._ring.label)
            except InvalidTag:
                continue
            self._cipher = cipher
            return plain
        raise Refused("undecryptable")

    @staticmethod
    def _nonce(client: bool, count: int) -> bytes:
        return bytes((client, 0, 0, 0)) + count.to_bytes(8, "big")
