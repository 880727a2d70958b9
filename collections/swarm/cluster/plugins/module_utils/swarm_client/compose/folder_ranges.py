"""Reads the small files of a folder that is sent in an image, and their address ranges for deploy/checks/subnets.py."""

from __future__ import annotations

import contextlib
import stat
from collections.abc import Iterator
from pathlib import Path

from ..rules.address_ranges import decode_text, find_ranges
from .content import Content

MOST_FILES, LARGEST_FILE = 300, 64 << 10
"""Settings are small, and near the top of a folder. Each deployment reads these files again."""
_OTHER_FOLDERS = {"node_modules", "vendor", "test", "tests", "doc", "docs", "log", "logs"}
_OTHER_SUFFIXES = (".log", ".md", ".rst", ".html", ".svg", ".csv", ".eml", ".example", ".sample")


def find_folder_ranges(content: Content) -> dict[str, list[str]]:
    """Return the ranges of each file that has some, by its path in the folder."""
    return {path: ranges for path, text in read_settings_files(content) if (ranges := find_ranges(text))}


def read_settings_files(content: Content) -> Iterator[tuple[str, str]]:
    """Yield the path in the folder and the text of each file that may have settings."""
    small = [path for path, it in content.statuses.items() if stat.S_ISREG(it.st_mode) and it.st_size <= LARGEST_FILE]
    settings = [it for it in small if not it.endswith(_OTHER_SUFFIXES) and _OTHER_FOLDERS.isdisjoint(it.split("/"))]
    for path in sorted(settings, key=lambda it: (it.count("/"), it))[:MOST_FILES]:
        with contextlib.suppress(OSError):  # sending the file reports that
            yield path, decode_text(Path(content.folder, path).read_bytes())
