"""Parses DNS queries and encodes answers with dnslib (pure).

Answers are cached as bytes (`Answer`), because a name is queried thousands of times between two changes.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from dataclasses import dataclass

from dnslib import CLASS, EDNS0, OPCODE, QTYPE, RCODE, RR, SOA, DNSBuffer, DNSError, DNSHeader, DNSQuestion, DNSRecord

HEADER = 12  # bytes
MAX_QUESTION = 255 + 4  # bytes of the longest name (RFC 1035, 2.3.4), its type and its class
PLAIN_SIZE = 512  # largest UDP answer to a client without EDNS
LARGEST_SIZE = 1232  # with EDNS; avoids fragmentation on any path (DNS flag day 2020)
STREAM_SIZE = 65535
BADVERS = 16  # rcode for an EDNS version other than 0

_UNREADABLE = (DNSError, ValueError, RecursionError)
_order = random.Random()  # shuffles records; it need not be secure


@dataclass(frozen=True, slots=True)
class Question:
    """A parsed DNS query."""

    data: bytes  # as received
    stream: bool  # received over TCP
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
        """The largest answer that the client accepts, in bytes."""
        if self.stream:
            return STREAM_SIZE
        return PLAIN_SIZE if self.edns is None else max(PLAIN_SIZE, min(self.edns, LARGEST_SIZE))


def read_question(data: bytes, stream: bool) -> Question | None:
    """Parse a query. Returns None if the message must be dropped: it is too short or is a response."""
    buffer = DNSBuffer(data)
    if len(data) < HEADER or (header := DNSHeader.parse(buffer)).qr:
        return None
    if header.opcode != OPCODE.QUERY:
        return Question(data, stream, header, rcode=RCODE.NOTIMP)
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
        return Question(data, stream, header, rcode=RCODE.FORMERR)
    labels = asked.qname.label
    return Question(data, stream, header, _name(labels), tuple(labels), asked.qtype, asked.qclass, raw, edns, rcode)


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

    def packet(self, query: bytes) -> bytes:
        """The message to send. It has the id of `query`."""
        if not self.records:
            return query[:2] + self.head
        return query[:2] + self.head + b"".join(_order.sample(self.records, self.fits)) + self.tail


def make_answer(
    question: Question,
    *,
    rcode: int = RCODE.NOERROR,
    authoritative: bool = False,
    answers: Sequence[RR] = (),
    authority: Sequence[RR] = (),
    additional: Sequence[RR] = (),
) -> Answer:
    """Encode an answer of at most `question.limit` bytes. If the records do not fit, send a random subset with the TC
    flag, because some clients never retry over TCP (musl before 1.2.4)."""
    records = [_packed(question, record) for record in answers]
    rest = [_packed(question, record) for record in (*authority, *additional)]
    option = [] if question.edns is None else [_packed(question, EDNS0(udp_len=LARGEST_SIZE, ext_rcode=rcode >> 4))]
    room = question.limit - HEADER - len(question.raw) - sum(map(len, option))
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


def lifetime(packet: bytes) -> int:
    """The shortest TTL of a message's records, in seconds. 0 if the message cannot be cached and `aged`."""
    try:
        message = DNSRecord.parse(packet)
        grows = len(message.pack()) > len(packet)  # the re-encoded answer might exceed the client's size limit
    except _UNREADABLE:
        return 0
    if grows or message.header.tc or message.header.rcode not in (RCODE.NOERROR, RCODE.NXDOMAIN):
        return 0
    return min((record.ttl for record in _records(message)), default=0)


def aged(packet: bytes, seconds: int) -> bytes:
    """A message that has a `lifetime`, with its TTLs reduced by `seconds`, its time in the cache."""
    message = DNSRecord.parse(packet)
    for record in _records(message):
        record.ttl = max(0, record.ttl - seconds)
    return bytes(message.pack())


def _records(message: DNSRecord) -> list[RR]:
    """All records except the EDNS option, which has no TTL."""
    return [record for record in (*message.rr, *message.auth, *message.ar) if record.rtype != QTYPE.OPT]
