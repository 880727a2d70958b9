"""The names of marker files, which do not count as data."""

from __future__ import annotations

DESKTOP_FILES = (".DS_Store", "Thumbs.db", "desktop.ini")
MARKERS = (".gitkeep", ".keep", ".gitignore", ".placeholder", ".empty", *DESKTOP_FILES)
"""They only keep a folder in git, or a desktop has left them. A database may refuse a folder that has one."""
