"""Finds the IPv4 addresses and ranges in a text, as programs' settings write them. No I/O."""

from __future__ import annotations

import contextlib
import json
import re
from ipaddress import IPv4Network

_RANGE = re.compile(
    r"""(?<![\w.])(?P<octets>\d{1,3}(?:\.\d{1,3}){0,3})
    (?: [/ \t]+(?P<mask>255(?:\.\d{1,3}){3}) | \\?/(?P<bits>\d{1,2}) | (?P<wildcard>\.[%*]) )?
    (?!\w|\.\w)""",
    re.VERBOSE | re.ASCII,
)
_COMMENT = re.compile(r"^\s*(?:[#;]|//|/\*|\*\s|--\s|<!--).*|\s#.*")


def decode_text(data: bytes) -> str:
    """Return a file's text, also if Windows has saved it; "" if the file is binary."""
    text = data.decode(json.detect_encoding(data), errors="replace")
    return "" if "\0" in text else text


def find_ranges(text: str) -> list[str]:
    """Return the ranges outside of comments, as ADDRESS/BITS. 172.16/12, 172.18.% and a netmask count too."""
    found = set()
    for line in text.splitlines():
        for match in _RANGE.finditer(_COMMENT.sub("", line)):
            octets = match["octets"].split(".")
            if len(octets) == 4 or match["wildcard"] or (match["bits"] and len(octets) > 1):
                address = ".".join([*octets, "0", "0", "0"][:4])
                with contextlib.suppress(ValueError):  # it only looks like one
                    found.add(IPv4Network((address, match["mask"] or match["bits"] or 8 * len(octets)), strict=False))
    return [str(it) for it in sorted(found)]
