"""Recognises the names by which a preview could affect production or its users. No I/O."""

from __future__ import annotations

import re
from collections.abc import Collection

from .preview_names import is_within

_NAME = re.compile(r"(?<![\w.@-])(?<![^/]/)\.?([\w-]+(?:\.[\w-]+)+)(?![\w@-])")
"""A name with dots that is neither a part of a mail address nor a folder in a path."""


def list_host_names(text: str) -> set[str]:
    """Return what may be host names in a text, also in escaped or encoded URLs, and in ${NAME:-DEFAULT}."""
    plain = text.lower().replace("\\", "").replace("%2f", "/").replace(":-", ":")
    return set(_NAME.findall(re.sub(r"://[^/\s@]*@", "://", plain)))


def find_hosts(text: str, hosts: Collection[str], own_domain: str) -> set[str]:
    """Return the hosts that a text names. A wildcard among them does not stand for the preview's own names."""
    names = {it for it in list_host_names(text) if not is_within(it, own_domain)}
    return {it for it in names if it in hosts or f"*.{it.partition('.')[2]}" in hosts}
