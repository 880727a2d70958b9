"""Waits until two hosts keep each image of a stack that no registry has. The cluster makes the copies by itself."""

from __future__ import annotations

from collections.abc import Collection
from functools import cache

from ...api.client import Client
from ...api.errors import ClientError
from ...api.objects import list_nodes
from ...api.polling import Tell, ignore
from ...api.schema import ImageSafety
from ...api.waits import PATIENCE
from ...resources import image_copies


def await_spares(
    client: Client, stack: str, timeout: float, built: Collection[str] = (), tell: Tell = ignore
) -> list[str]:
    """Wait for the spare copies, and return warnings about impossible ones. `built`: the ids of this run's builds.
    Raises ClientError if a copy is still under way after `timeout` seconds."""

    @cache
    def has_one_host() -> bool:
        return len(list_nodes(client)) == 1

    def is_busy(image: ImageSafety) -> bool:
        is_ours = image["Reference"].partition("@")[2] in built
        is_due = image_copies.is_under_way(image) or (image["State"] == "unseen" and is_ours)
        return is_due and not has_one_host()  # there, no copy outlasts the loss of the host

    images = image_copies.await_copies(client, min(timeout, PATIENCE), is_busy, stack=stack)
    if busy := list(filter(is_busy, images)):
        tell(f"The services run. Waiting until the hosts have spare copies of {_format_images(busy)}.")
        images = image_copies.await_copies(client, timeout - PATIENCE, is_busy, stack=stack)
    if busy := list(filter(is_busy, images)):
        raise ClientError(
            "the services are deployed, "
            f"but after {timeout:g} s fewer than two hosts have a spare copy of {_format_images(busy)} "
            f"({busy[0]['Reason'] or 'waiting for the managers'}). The cluster continues to copy; "
            f"see `swarm image copies`."
        )
    unexposed = [image for image in images if image["State"] != "exposed"]
    if unexposed != images and has_one_host():  # a single server has the only copy of everything
        return warn_of_missing_copies(unexposed)
    return warn_of_missing_copies(images)


def warn_of_missing_copies(images: list[ImageSafety]) -> list[str]:
    """Return warnings about images without two copies. A rollback reports the images that only it needs."""
    groups: dict[tuple[str, str], list[ImageSafety]] = {}
    for image in images:
        if image["State"] == "exposed" or (image["State"] == "missing" and image["Services"]):
            hosts = image["Hosts"]
            who = (
                "no two hosts keep a spare copy of" if hosts[1:] else f"only {hosts[0]} has" if hosts else "no host has"
            )
            groups.setdefault((who, image["Reason"]), []).append(image)
    return [f"{who} {_format_images(group)}: {reason}" for (who, reason), group in groups.items()]


def _format_images(images: list[ImageSafety]) -> str:
    names = sorted({image["Reference"].partition("@")[0] for image in images})
    more = f" and {len(names) - 3} more" if names[3:] else ""
    return f"the image{'s' if names[1:] else ''} {', '.join(names[:3])}{more}"
