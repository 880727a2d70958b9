"""Finds the name of this machine's time zone."""

from __future__ import annotations

import os


def read_local_zone() -> str:
    """Return a name such as Europe/Berlin, or "". TZ may hold any text, so the cluster checks the name."""
    setting = os.environ.get("TZ", "/etc/localtime").removeprefix(":")
    if not setting.startswith("/"):
        return setting
    # The link itself has the name that the user chose. On macOS, the folder is zoneinfo or zoneinfo.default.
    target = os.readlink(setting) if os.path.islink(setting) else setting
    return target.partition("/zoneinfo")[2].partition("/")[2].removeprefix("posix/")
