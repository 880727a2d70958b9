"""Limits what a host reports about its volumes, so that a broken host cannot fill the store or stop the leader."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TypeVar

from msgspec.structs import replace

from swarm_agent.model.base import encode_stored
from swarm_agent.model.volume.volume_labels import MAX_REPORTED, NAME
from swarm_agent.model.volume.volume_messages import Found, MoveProgress, SetAside, VolumeReport

T = TypeVar("T")

MAX_TEXT, MAX_ID, MAX_TIME = 1000, 320, 40  # characters
MAX_BESIDE = 10  # folders
MAX_WRITERS = 3
MAX_NUMBER = 2**53  # what JSON holds exactly

MAX_VOLUME_BYTES, MAX_LIST_BYTES = 600_000, 150_000
"""The encoded size of the list of volumes, and of each other list. Together they fit into one log entry."""


def bounded(report: VolumeReport) -> VolumeReport:
    """The report without malformed entries, and with long texts and lists cut."""
    volumes = (_found(it) for it in report.volumes if NAME.fullmatch(it.name) and _has_valid_marker(it))
    return VolumeReport(
        volumes=_fitting(volumes, MAX_VOLUME_BYTES),
        set_aside=_fitting(_set_aside(it) for it in report.set_aside if NAME.fullmatch(it.name)),
        moves=_fitting(_progress(it) for it in report.moves if NAME.fullmatch(it.name)),
        surveyed=_fitting(it[:MAX_ID] for it in report.surveyed),
    )


def _fitting(items: Iterable[T], room: int = MAX_LIST_BYTES) -> list[T]:
    kept: list[T] = []
    for item in items:
        room -= len(encode_stored(item))
        if room < 0 or len(kept) == MAX_REPORTED:
            break
        kept.append(item)
    return kept


def _number(value: int) -> int:
    return max(-1, min(value, MAX_NUMBER))


def _has_valid_marker(found: Found) -> bool:
    marker = found.marker
    return marker is None or (0 <= marker.generation < 2**32 and len(marker.id + marker.sealed_by) <= MAX_ID)


def _found(it: Found) -> Found:
    writers = it.writers[:MAX_WRITERS]
    containers = [name[:MAX_ID] for name in it.containers[:3]]
    return replace(
        it,
        size=_number(it.size),
        changed_at=it.changed_at[:MAX_TIME],
        containers=containers,
        error=it.error[:MAX_TEXT],
        stamp=max(0, _number(it.stamp)),
        doubt=it.doubt[:MAX_TEXT],
        beside=[folder[:MAX_ID] for folder in it.beside[:MAX_BESIDE]],
        writers=[replace(writer, name=writer.name[:MAX_ID]) for writer in writers],
    )


def _set_aside(it: SetAside) -> SetAside:
    return SetAside(
        id=it.id[:MAX_ID],
        name=it.name,
        volume_id=it.volume_id[:MAX_ID],
        generation=_number(it.generation),
        path=it.path[:MAX_TEXT],
        size=_number(it.size),
        changed_at=it.changed_at[:MAX_TIME],
        move_id=it.move_id[:MAX_ID],
    )


def _progress(it: MoveProgress) -> MoveProgress:
    size, copied = max(0, _number(it.size)), max(0, _number(it.copied))
    it = replace(it, stop_ms=max(0, _number(it.stop_ms)))
    return replace(it, move_id=it.move_id[:MAX_ID], size=size, copied=copied, error=it.error[:MAX_TEXT])
