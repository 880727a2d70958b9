"""Converts structs to and from JSON in the Engine API's format.

A field with a plain default is left out while it has that default, like Go's `omitempty`. A field declared with
`always(...)` is always present. Clients compare the result literally.
Top-level fields of stored objects whose JSON name starts with "_" are internal: clients never see them (`public`).
"""

from __future__ import annotations

import functools
import re
from collections.abc import Callable
from typing import Any, TypeVar, get_args

import msgspec

from .errors import BadRequest

T = TypeVar("T")

MIN_INT64, MAX_INT64 = -(2**63), 2**63 - 1

_ACRONYMS = {
    "id": "ID", "ids": "IDs", "cpus": "CPUs", "url": "URL", "dns": "DNS", "tls": "TLS", "ca": "CA", "cas": "CAs",
    "tty": "TTY", "uid": "UID", "gid": "GID", "ip": "IP", "ips": "IPs", "pid": "PID", "os": "OS", "csi": "CSI",
    "ipam": "IPAM", "ipv4": "IPv4", "ipv6": "IPv6", "selinux": "SELinux",
}  # fmt: skip


def api_name(field: str) -> str:
    """The Engine API's name of a Python field: `node_id` → `NodeID`, `global_` → `Global`."""
    return "".join(_ACRONYMS.get(word, word.capitalize()) for word in field.split("_"))


_HIDDEN = frozenset((
    "ca_key", "next_ca_key", "signing_ca_key", "unlock_key", "gossip_keys", "row_key", "data", "secret", "token",
    "join_token", "registry_auth",
))  # fmt: skip


def redacted_repr(obj: msgspec.Struct) -> str:
    """The `repr` of a struct with its keys, tokens and secrets hidden, because it may end up in a log."""
    shown = []
    for field in obj.__struct_fields__:
        value = getattr(obj, field)
        shown.append(f"{field}=…" if field in _HIDDEN and value else f"{field}={value!r}")
    return f"{type(obj).__name__}({', '.join(shown)})"


class Object(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, rename=api_name, gc=False):
    """Base of every struct that appears in the API or the store. `gc=False`, because immutable structs form no cycles;
    with 100,000 stored objects that halves the pauses of the garbage collector."""

    def __repr__(self) -> str:
        return redacted_repr(self)


def always(factory: Callable[[], Any]) -> Any:
    """A field that is emitted even when empty. `factory` returns the empty value."""
    if factory in (list, dict, set):
        kind = factory
        return msgspec.field(default_factory=lambda: kind())
    return msgspec.field(default_factory=factory)


def _struct_in(kind: Any) -> Any:
    """The struct that a type is, or that it holds in a list or as an optional value. None if there is none."""
    if get_args(kind):
        return _struct_in(get_args(kind)[0])
    return kind if isinstance(kind, type) and issubclass(kind, msgspec.Struct) else None


@functools.cache
def _fields(struct: Any) -> dict[str, Any]:
    """JSON name → `_struct_in` the field's type."""
    return {field.encode_name: _struct_in(field.type) for field in msgspec.structs.fields(struct)}


def _clean(value: Any, struct: Any) -> Any:
    """A JSON value without nulls, and with the struct's field names in their usual case. Go matches names
    case-insensitively, and clients rely on that: docker-py writes {"Mode": {"replicated": ...}}."""
    if isinstance(value, dict):
        fields = _fields(struct) if struct else {}
        if fields and not fields.keys() >= value.keys():  # rare: unknown names, or known ones in another spelling
            names = {name.lower(): name for name in fields}
            given = [key for key in value if value[key] is not None and key.lower() in names]
            # Exact names come last, so that they win.
            value = {names[key.lower()]: value[key] for key in sorted(given, key=fields.__contains__)}
        return {
            key: item if isinstance(item, str) else _clean(item, fields.get(key))  # most are strings: skip the call
            for key, item in value.items()
            if item is not None
        }
    if isinstance(value, list):
        return [_clean(item, struct) for item in value if item is not None]
    if isinstance(value, int) and not MIN_INT64 <= value <= MAX_INT64:
        raise BadRequest(f"invalid JSON: number {value} is out of range")
    return value


TOO_DEEP = "invalid JSON: it is nested too deeply"


def read_json(body: bytes | str) -> Any:
    """Parse a client's JSON without a schema. Raises BadRequest."""
    try:
        return msgspec.json.decode(body)
    except msgspec.DecodeError as error:
        raise BadRequest(f"invalid JSON: {error}") from None
    except RecursionError:
        raise BadRequest(TOO_DEEP) from None


def decode(kind: type[T], body: bytes) -> T:
    """Read a client's JSON. Unknown fields are ignored, nulls are zero values and case does not matter, as in Go.

    Raises `BadRequest` that names the invalid field, or the integer that does not fit into int64.
    """
    value = read_json(body)
    try:
        return msgspec.convert(_clean({} if value is None else value, _struct_in(kind)), kind)
    except msgspec.ValidationError as error:
        problem = re.sub(r"at `\$\.?(.*)`", r"at \1", str(error))  # the path as Go writes it
        raise BadRequest(f"invalid JSON: {problem}") from None
    except RecursionError:
        raise BadRequest(TOO_DEEP) from None


@functools.cache
def _internal_defaults(kind: type[msgspec.Struct]) -> dict[str, Any]:
    private = [field for field in msgspec.structs.fields(kind) if field.encode_name.startswith("_")]
    return {it.name: it.default if it.default_factory is msgspec.NODEFAULT else it.default_factory() for it in private}


def public(obj: T) -> T:
    """The object without its internal fields."""
    defaults = _internal_defaults(type(obj))  # type: ignore[arg-type]
    return msgspec.structs.replace(obj, **defaults) if defaults else obj  # type: ignore[type-var]


def encode(obj: Any) -> bytes:
    """The object's JSON for clients, without its internal fields. Nested objects have no internal fields."""
    return encode_stored(public(obj) if isinstance(obj, msgspec.Struct) else obj)


encode_stored = msgspec.json.Encoder().encode
"""The object's JSON for log and snapshot, internal fields included."""
