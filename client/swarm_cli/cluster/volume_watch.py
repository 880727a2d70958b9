"""Follows a volume's state for the commands that wait for it."""

from __future__ import annotations

import time
from collections.abc import Iterator

import msgspec

from swarm_agent.model.volume.volume_api import VolumeInfo
from swarm_agent.model.volume.volumes import VolumeState
from swarm_client.api.client import Client
from swarm_client.api.errors import ClientError

PATH = "/swarm-agent/v1/volumes"
POLL = 0.3  # seconds
PATIENCE = 60.0  # seconds for which a command that waits outlasts errors, as during a leader change


def path_of(name: str) -> str:
    if not name or "/" in name:
        raise ClientError(f"{name!r} is not a volume name")
    return f"{PATH}/{name}"


def read_info(answer: object) -> VolumeInfo:
    return msgspec.convert(answer, VolumeInfo)


def follow(client: Client, name: str) -> Iterator[VolumeInfo | None]:
    """The volume's state, again and again; None once it has gone."""
    heard = time.monotonic()
    while True:
        try:
            yield read_info(client.get(path_of(name)))
            heard = time.monotonic()
        except ClientError as error:
            if error.status == 404:
                yield None
            elif time.monotonic() - heard > PATIENCE:
                raise ClientError(f"{error.text}; the cluster goes on, see: swarm volume inspect {name}") from None
        time.sleep(POLL)


def settled(client: Client, name: str, generation: int) -> VolumeInfo:
    """Wait until the owner has installed this generation. Raises ClientError if it cannot.

    A problem may pass: the owner reports one until the old container has stopped."""
    deadline = time.monotonic() + 2 * PATIENCE
    for volume in follow(client, name):
        if volume is None or (volume.state == VolumeState.READY and volume.generation == generation):
            break
        if (failure := volume.failed_arrival) is not None and failure.generation >= generation:
            back = f"; volume {name} goes back to its former data on {volume.hostname}"
            raise ClientError(failure.reason + (back if volume.generation > failure.generation else ""))
        if volume.state != VolumeState.ARRIVING or (volume.problem and time.monotonic() > deadline):
            break
    if volume is None or volume.state not in (VolumeState.READY, "moving"):
        raise ClientError(volume.problem if volume is not None and volume.problem else f"volume {name} was removed")
    return volume
