"""The names of marker files, which do not count as data."""

from __future__ import annotations

MARKERS = (".gitkeep", ".keep", ".gitignore", ".placeholder", ".empty", ".DS_Store", "Thumbs.db", "desktop.ini")
"""They only keep a folder in git, or a desktop has left them. A database may refuse a folder that has one."""
