"""Reads a large folder's image in place, through the root folder of the container that holds it. Blocking.

Each layer of such an image lists its changes in /listings/NUMBER.json. So a merge opens only the files that it writes.
An access key chooses its images, so no step follows a link in one.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

import msgspec

from swarm_agent.model import limits
from swarm_agent.model.volume.merged_folders import Listing
from swarm_agent.model.volume.project_folders import CONTENT_ROOT

from .merged_volume import LARGEST_LISTING
from .trees import Tree, is_reserved

LISTINGS = "listings"


class _LayerListing(msgspec.Struct, rename="pascal"):
    files: dict[str, str]  # "" for a removed path


@contextlib.contextmanager
def open_image(pid: int) -> Iterator[tuple[Tree, Tree]]:
    """Yield the files and the listings that a process sees. They stay readable if it ends. Raises OSError."""
    with _open_tree(f"/proc/{pid}/root{CONTENT_ROOT}") as files, _open_tree(f"/proc/{pid}/root/{LISTINGS}") as listings:
        yield files, listings


@contextlib.contextmanager
def _open_tree(path: str) -> Iterator[Tree]:
    descriptor = os.open(path, os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        yield Tree(Path(f"/proc/self/fd/{descriptor}"))
    finally:
        os.close(descriptor)


def combine_listings(listings: Tree, layers: int) -> Listing:
    """Return the listing of an image with this many layers. Raises OSError and ValueError."""
    if not 0 < layers <= limits.LAYERS.most:
        raise ValueError(f"the image has {layers} layers")
    files, room = dict[str, str](), LARGEST_LISTING
    for number in range(layers):
        name = f"{number}.json"
        if (listings.root / name).is_symlink() or not (listings.root / name).is_file():  # opening a device has effects
            raise ValueError(f"layer {number} has no listing")
        text = listings.read(name, room)
        room -= len(text)
        files |= msgspec.json.decode(text, type=_LayerListing).files
    return msgspec.convert({path: entry for path, entry in files.items() if entry and not is_reserved(path)}, Listing)
