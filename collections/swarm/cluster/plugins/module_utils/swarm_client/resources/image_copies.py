"""Sends an image to hosts, and waits for the spare copies that the cluster keeps."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from ..api.client import Client
from ..api.errors import ClientError
from ..api.polling import poll, poll_until
from ..api.schema import HostImage, ImageSafety
from .service_values import image_name

PATH = "/swarm-agent/v1/images"
DONE = "done"


def list_image_hosts(client: Client, name: str) -> list[HostImage]:
    """Return what each host has of an image, or without a name all images of all hosts."""
    return list(client.get(PATH, name=name))


def describe_silence(hosts: Iterable[HostImage]) -> str:
    """Return the hosts that are up and have not said whether they have an image, with their reasons; or ""."""
    silent = (it for it in hosts if it.get("Ready") and "Error" in it and not it.get("Absent"))
    return "; ".join(f"{it['Hostname']}: {it['Error']}" for it in silent)


def describe_absence(client: Client, image: str) -> str:
    """Return what is known about an image that no host has reported."""
    silence = describe_silence(list_image_hosts(client, image))
    return f"no host that answers has {image} ({silence})" if silence else f"no host has {image}"


def push_image(
    client: Client, reference: str, source: str, nodes: Sequence[str], timeout: float
) -> Iterator[tuple[str, str]]:
    """Yield each hostname with DONE or its error, as the hosts finish. Raises ClientError."""
    request, ended = {"Reference": reference, "Source": source, "Nodes": list(nodes), "Start": True}, set[str]()
    for _waited in poll(timeout):
        results = client.post(f"{PATH}/push", request)["Outcome"]
        request["Start"] = False
        for host, result in sorted(results.items()):
            if result and host not in ended:
                ended.add(host)
                yield host, result
        if not (waiting := sorted(results.keys() - ended)):
            return
    raise ClientError(f"{reference} is not on all hosts after {timeout:g} s; waiting for {', '.join(waiting)}")


def find_lost(client: Client, stack: str, images: Iterable[str]) -> set[str]:
    """Return those of a stack's images that no registry and no host has. A host that is down still has its images."""
    copies: list[ImageSafety] = client.get(f"{PATH}/copies", stack=stack)
    lost_ids = {it["Reference"].rpartition("@")[2] for it in copies if it.get("Lost")}
    return {image for image in images if (image.partition("@")[2] or image_name(image)) in lost_ids}


def is_under_way(image: ImageSafety) -> bool:
    """Return whether the cluster still checks or copies an image."""
    return image["State"] in ("checking", "copying")


def await_copies(
    client: Client, timeout: float, is_busy: Callable[[ImageSafety], bool] = is_under_way, **query: str
) -> list[ImageSafety]:
    """Return the needed images that no registry has, as soon as none is busy or at the timeout."""

    def list_copies() -> list[ImageSafety]:
        copies: list[ImageSafety] = client.get(f"{PATH}/copies", **query)
        return copies

    return poll_until(list_copies, lambda found: not any(map(is_busy, found)), timeout)
