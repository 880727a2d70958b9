"""Parses DNS queries and encodes answers with dnslib (pure).

Answers are cached as bytes (`Answer`), because a name is queried thousands of times between two changes.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from dnslib import CLASS, EDNS0, OPCODE, QTYPE, RCODE, RR, SOA, DNSBuffer, DNSError, DNSHeader, DNSQuestion, DNSRecord

HEADER = 12  # bytes
MAX_QUESTION = 255 + 4  # bytes of the longest name (RFC 1035, 2.3.4), its type and its class
PLAIN_SIZE = 512  # largest UDP answer to a client without EDNS
LARGEST_SIZE = 1232  # with EDNS; avoids fragmentation on any path (DNS flag day 2020)
STREAM_SIZE = 65535
BADVERS = 16  # rcode for an EDNS version other than 0

_UNREADABLE = (DNSError, ValueError, RecursionError)


class MalformedMessage(ValueError):
    """A message that cannot be answered, even with an error."""


@dataclass(frozen=True, slots=True)
class Question:
    """A parsed DNS query."""

    header: DNSHeader
    name: str | None = None  # lower case, no trailing dot; None if it cannot be a cluster name
    labels: tuple[bytes, ...] = ()
    qtype: int = 0
    qclass: int = 0
    raw: bytes = b""  # the question section as received, so that the answer preserves its case
    edns: int | None = None  # the client's UDP payload size
    rcode: int = RCODE.NOERROR  # error code to return at once if the query is malformed or unsupported

    @property
    def limit(self) -> int:
        """The largest UDP answer that the client accepts, in bytes."""
        return PLAIN_SIZE if self.edns is None else max(PLAIN_SIZE, min(self.edns, LARGEST_SIZE))


def read_question(data: bytes) -> Question:
    """Parse a query. Raises MalformedMessage if the message must be dropped: it is too short or is a response."""
    buffer = DNSBuffer(data)
    try:
        header = DNSHeader.parse(buffer)
    except _UNREADABLE as error:
        raise MalformedMessage(str(error)) from None
    if header.qr:
        raise MalformedMessage("an answer, not a question")
    if header.opcode != OPCODE.QUERY:
        return Question(header, rcode=RCODE.NOTIMP)
    try:
        if header.q != 1:
            raise DNSError(f"{header.q} questions")
        asked = DNSQuestion.parse(buffer)
        raw = data[HEADER : buffer.offset]
        if len(raw) > MAX_QUESTION:
            raise DNSError("name too long")
        edns, rcode = None, RCODE.NOERROR
        for option in (RR.parse(buffer) for _ in range(0 if header.a or header.auth else header.ar)):
            if option.rtype == QTYPE.OPT:
                edns, rcode = option.rclass, BADVERS if option.ttl >> 16 & 0xFF else RCODE.NOERROR
    except _UNREADABLE:
        return Question(header, rcode=RCODE.FORMERR)
    labels = asked.qname.label
    return Question(header, _name(labels), tuple(labels), asked.qtype, asked.qclass, raw, edns, rcode)


def _name(labels: Sequence[bytes]) -> str | None:
    if any(b"." in label or not label.isascii() for label in labels):
        return None
    return b".".join(labels).decode("ascii").lower()


def denial(question: Question, ttl: int) -> RR:
    """The SOA record that lets a client cache a negative answer for `ttl` seconds (RFC 2308)."""
    name = question.labels
    return RR(name, QTYPE.SOA, CLASS.IN, ttl, SOA(name, name, (1, 3600, 600, 86400, ttl)))


@dataclass(frozen=True, slots=True)
class Answer:
    """An encoded answer that lacks only the message id and the order of its records.

    Each response has `fits` randomly chosen `records`, in random order, between `head` and `tail`.
    """

    head: bytes
    records: tuple[bytes, ...] = ()
    fits: int = 0
    tail: bytes = b""

    def packet(self, message_id: bytes, rng: random.Random) -> bytes:
        """The message to send. `message_id`: the question's first two bytes."""
        if not self.records:
            return message_id + self.head
        return message_id + self.head + b"".join(rng.sample(self.records, self.fits)) + self.tail


def make_answer(
    question: Question,
    limit: int,
    *,
    rcode: int = RCODE.NOERROR,
    authoritative: bool = False,
    answers: Sequence[RR] = (),
    authority: Sequence[RR] = (),
    additional: Sequence[RR] = (),
) -> Answer:
    """Encode an answer of at most `limit` bytes. If the records do not fit, send a random subset with the TC flag,
    because some clients never retry over TCP (musl before 1.2.4)."""
    records = [_packed(question, record) for record in answers]
    rest = [_packed(question, record) for record in (*authority, *additional)]
    option = [] if question.edns is None else [_packed(question, EDNS0(udp_len=LARGEST_SIZE, ext_rcode=rcode >> 4))]
    room = limit - HEADER - len(question.raw) - sum(map(len, option))
    fits = len(records)
    if sum(map(len, records)) > room:
        fits = max(0, room) // max(map(len, records))  # any subset of this size fits
    cut = fits < len(records)
    if cut or sum(map(len, records)) + sum(map(len, rest)) > room:
        authority, rest = (), []
    header = DNSHeader(
        id=0, bitmap=0, q=1 if question.raw else 0, a=fits, auth=len(authority),
        ar=len(rest) - len(authority) + len(option),
    )  # fmt: skip
    header.qr, header.ra, header.rd, header.aa, header.tc = 1, 1, question.header.rd, int(authoritative), int(cut)
    header.rcode = rcode & 15
    buffer = DNSBuffer()
    header.pack(buffer)
    head, tail = bytes(buffer.data[2:]) + question.raw, b"".join(rest + option)
    if len(records) < 2:
        return Answer(head + b"".join(records[:fits]) + tail)
    return Answer(head, tuple(records), fits, tail)


def _packed(question: Question, record: RR) -> bytes:
    """Encode a record for any position in the message. Its name is compressed against the question's name."""
    buffer = DNSBuffer()
    buffer.names = {question.labels: HEADER} if question.labels else {}
    record.pack(buffer)
    return bytes(buffer.data)


# --- upstream answers ------------------------------------------------------------------------------------------------


def lifetimes(packet: bytes) -> list[int]:
    """The TTLs of a message's records, in seconds. Raises MalformedMessage."""
    return [record.ttl for record in _records(_parse(packet))]


def aged(packet: bytes, seconds: int) -> bytes:
    """The message with its TTLs reduced by `seconds`, its time in the cache. Raises MalformedMessage."""
    message = _parse(packet)
    for record in _records(message):
        record.ttl = max(0, record.ttl - seconds)
    try:
        return bytes(message.pack())
    except _UNREADABLE as error:
        raise MalformedMessage(str(error)) from None


def _parse(packet: bytes) -> DNSRecord:
    try:
        return DNSRecord.parse(packet)
    except _UNREADABLE as error:
        raise MalformedMessage(str(error)) from None


def _records(message: DNSRecord) -> Iterator[RR]:
    """All records except the EDNS option, which has no TTL."""
    return (record for record in (*message.rr, *message.auth, *message.ar) if record.rtype != QTYPE.OPT)
