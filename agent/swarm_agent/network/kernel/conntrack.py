"""Deletes connection tracking entries that pin clients to removed endpoints.

An entry keeps its target as long as packets arrive. So we delete the entries of removed tasks, and those of clients
that sent to a UDP port or a VIP before it had any task.

The kernel filters IPv4 entries itself (CTA_FILTER, since Linux 5.8). Some kernels, such as Debian 12's 6.1, can list
but not delete by filter; there we delete the entries one by one. Blocking; runs in a worker thread.
Layout: linux/netfilter/nfnetlink_conntrack.h.
"""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Callable

from swarm_agent.network.plan.state import RepliesFrom, Selection
from swarm_agent.system.netlink import NESTED, Attributes, Fields, Message, NetfilterSocket, attributes, ip_bytes, pack

_GET, _DELETE = (1 << 8) | 1, (1 << 8) | 2  # NFNL_SUBSYS_CTNETLINK, IPCTNL_MSG_CT_GET and _DELETE
_TUPLE_ORIG, _TUPLE_REPLY, _ID, _ZONE, _FILTER = 1, 2, 12, 18, 25
_HEAD, _HEAD6 = struct.pack("BBH", socket.AF_INET, 0, 0), struct.pack("BBH", socket.AF_INET6, 0, 0)
_TUPLE_IP, _TUPLE_PROTO = 1, 2
_IP_V4_SRC, _IP_V4_DST = 1, 2
_IP_V6_SRC, _IP_V6_DST = 3, 4
_PROTO_NUM, _PROTO_DST_PORT = 1, 3
_FILTER_ORIG_FLAGS, _FILTER_REPLY_FLAGS = 1, 2
_BY_IP_SRC, _BY_IP_DST, _BY_PROTO, _BY_DST_PORT = 1 << 0, 1 << 1, 1 << 3, 1 << 5
_TCP_STATE = (4, 1, 1)  # CTA_PROTOINFO, CTA_PROTOINFO_TCP, CTA_PROTOINFO_TCP_STATE
_TIME_WAIT, _CLOSE = 7, 8

PROTOCOLS = {"tcp": 6, "udp": 17, "sctp": 132}


def drop(selections: list[Selection]) -> list[str]:
    """Delete the selected entries and return the errors. A selection that matches nothing is not an error."""
    errors = []
    for selection in (one for one in selections if ":" not in one.ip):
        try:
            if _only_closed(selection) or not _drop_at_once(selection):
                drop_each(selection)
        except OSError as error:
            errors.append(f"cannot delete the conntrack entries of {selection}: {error}")
    if six := [one for one in selections if ":" in one.ip]:
        try:
            # We filter here, because Linux 6.18 inverts CTA_FILTER for IPv6 addresses (ctnetlink_filter_match_tuple).
            _drop_listed(_HEAD6, lambda entry: any(matches(one, entry) for one in six))
        except OSError as error:
            errors.append(f"cannot delete IPv6 conntrack entries: {error}")
    return errors


def _drop_at_once(selection: Selection) -> bool:
    """Let the kernel delete the selected IPv4 entries. Returns False if it cannot select them. Raises OSError."""
    with NetfilterSocket() as link:
        [error] = link.send([Message(_DELETE, 0, selected(selection))])
    if error and error.errno not in (errno.ENOENT, errno.EINVAL):
        raise error
    return not error or error.errno != errno.EINVAL


def drop_each(selection: Selection) -> None:
    """List the selected IPv4 entries and delete them one by one. Raises OSError."""
    _drop_listed(selected(selection), lambda entry: _state_fits(selection, entry))


def _drop_listed(request: bytes, is_stale: Callable[[bytes], bool]) -> None:
    """List the entries that `request` selects, and delete the stale ones. Raises OSError."""
    with NetfilterSocket() as link:
        for error in link.send([deletion(entry) for entry in link.dump(_GET, request) if is_stale(entry)]):
            if error and error.errno != errno.ENOENT:
                raise error


def selected(selection: Selection) -> bytes:
    """The part of a message that selects IPv4 entries."""
    replies = isinstance(selection, RepliesFrom)
    flags = 0
    parts: dict[int, Fields] = {}
    if selection.ip:
        flags |= _BY_IP_SRC if replies else _BY_IP_DST
        parts[_TUPLE_IP] = {_IP_V4_SRC if replies else _IP_V4_DST: ip_bytes(selection.ip)}
    if selection.protocol:
        flags |= _BY_PROTO
        parts[_TUPLE_PROTO] = {_PROTO_NUM: bytes([PROTOCOLS[selection.protocol]])}
    if not isinstance(selection, RepliesFrom) and selection.port:
        flags |= _BY_DST_PORT
        parts[_TUPLE_PROTO] = {**parts[_TUPLE_PROTO], _PROTO_DST_PORT: selection.port.to_bytes(2, "big")}
    # The kernel requires both flag words. A word of 0 adds no condition.
    words = {_FILTER_ORIG_FLAGS: 0 if replies else flags, _FILTER_REPLY_FLAGS: flags if replies else 0}
    return _HEAD + pack({_TUPLE_REPLY if replies else _TUPLE_ORIG: parts, _FILTER: words})


def matches(selection: Selection, entry: bytes) -> bool:
    """Whether an entry, as the kernel lists it, has the selected IPv6 address."""
    direction, kind = (_TUPLE_REPLY, _IP_V6_SRC) if isinstance(selection, RepliesFrom) else (_TUPLE_ORIG, _IP_V6_DST)
    if _field(entry, direction, _TUPLE_IP, kind) != ip_bytes(selection.ip):
        return False
    protocol = _number(entry, direction, _TUPLE_PROTO, _PROTO_NUM)
    return (not selection.protocol or PROTOCOLS[selection.protocol] == protocol) and _state_fits(selection, entry)


def _only_closed(selection: Selection) -> bool:
    return isinstance(selection, RepliesFrom) and selection.closed


def _state_fits(selection: Selection, entry: bytes) -> bool:
    """Check the conditions of a selection that the kernel cannot filter on."""
    if not _only_closed(selection):
        return True
    asked = _field(entry, _TUPLE_ORIG, _TUPLE_IP, _IP_V6_DST if ":" in selection.ip else _IP_V4_DST)
    balanced = asked != ip_bytes(selection.ip)
    return balanced and _number(entry, *_TCP_STATE) in (_TIME_WAIT, _CLOSE)


def _field(entry: bytes, *path: int) -> bytes:
    """A nested attribute of an entry; empty if it has none."""
    value = entry[len(_HEAD) :]
    for wanted in path:
        value = next((inner for kind, inner in attributes(value, 0) if kind == wanted), b"")
    return value


def _number(entry: bytes, *path: int) -> int:
    return int.from_bytes(_field(entry, *path), "big")


def deletion(entry: bytes) -> Message:
    """The message that deletes a listed entry, identified by its reply tuple, zones and id.

    The client may have reused its port since the listing, for a connection to another task. That entry has the same
    original tuple and often the same id, which is a hash of this tuple and a memory address. Only the reply differs.
    """
    found = Attributes(entry, len(_HEAD))
    identity = {_TUPLE_REPLY | NESTED: found[_TUPLE_REPLY], _ZONE: found.get(_ZONE), _ID: found.get(_ID)}
    return Message(_DELETE, 0, entry[: len(_HEAD)] + pack(identity))
