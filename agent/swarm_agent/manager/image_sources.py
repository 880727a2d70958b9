"""Chooses the host from which another host copies an image. Pure; the leader keeps the state in memory.

Hosts that need the same image form a line. Each copies from an earlier host, which may itself still be receiving. So
ten hosts take barely longer than one, and each sends the image about once. A new leader starts with empty lines.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from swarm_agent.images.references import ImageInfo

OFFERED = 5
"""Maximum number of sources in one answer."""

Line = dict[str, str]
"""The hosts that have or are receiving one image, in arrival order. It maps a node id to the node that it copies from,
or to "" if it has the image."""


class ImageSources:
    """The lines, by image id."""

    def __init__(self) -> None:
        self._lines: dict[str, Line] = {}

    def has(self, image: str, node_id: str) -> None:
        """Record that the node has the image."""
        self._lines.setdefault(image, {})[node_id] = ""

    def forget(self, image: str) -> None:
        self._lines.pop(image, None)

    def known(self, image: str, alive: Collection[str]) -> bool:
        """Whether a live node has the image."""
        return any(not source for node_id, source in self._lines.get(image, {}).items() if node_id in alive)

    def lacks(self, image: str, node_id: str) -> None:
        """Remove a node that has stopped trying to get the image."""
        self._lines.get(image, {}).pop(node_id, None)

    def lost(self, image: str, node_id: str) -> None:
        """Record that the node's engine does not have the image. A transfer in progress stays listed."""
        if self._lines.get(image, {}).get(node_id) == "":
            del self._lines[image][node_id]

    def choose(self, image: str, node_id: str, alive: Collection[str], failed: Collection[str]) -> list[str]:
        """The nodes to get the image from, the best first. Those that `failed` come last.

        Only nodes that joined the line earlier are chosen. So no two wait for each other.
        """
        self.lost(image, node_id)  # it would not ask otherwise
        line = self._lines.setdefault(image, {})
        order = list(line)
        before = order[: order.index(node_id)] if node_id in line else order
        busy = [source for other in self._lines.values() for source in other.values()]
        own = line.get(node_id)

        def rank(candidate: str) -> tuple[bool, int, bool, int]:
            load = busy.count(candidate) - (candidate == own)
            return candidate in failed, load, bool(line[candidate]), order.index(candidate)

        found = sorted((one for one in before if one in alive and one != node_id), key=rank)
        if found:
            line[node_id] = found[0]
        holders = [one for one in found[OFFERED - 1 :] if not line[one]]
        return found[: OFFERED - 1] + holders[:1]


def agreed(digest: str, found: Mapping[str, ImageInfo], managers: Collection[str]) -> str:
    """Choose the image id for a reference from the images that nodes have for it. Returns "" if uncertain.

    `digest` is the reference's digest; an image with that id needs no confirmation. Otherwise a manager's image wins,
    then an image that two nodes agree on. For a tag, the managers' newest image wins.
    """
    ids = [info.id for info in found.values()]
    if digest in ids:
        return digest
    theirs = [info for node_id, info in found.items() if node_id in managers]
    if theirs:
        return max(theirs, key=lambda info: str(info.created)).id
    return next((id_ for id_ in ids if ids.count(id_) > 1), "")
