"""The problems of images that no registry has."""

from __future__ import annotations

from collections.abc import Iterator

from swarm_agent.manager.images.locations import is_sharing, ready
from swarm_agent.manager.images.safety import CopyState, safety_of, services_by_key
from swarm_agent.model.image.image_copies import LOCAL, SPARES, ImageRecord
from swarm_agent.model.objects import Service
from swarm_agent.store.view import Reader

from .schema import Problem

KIND = "image"


def problems(view: Reader, now: int) -> Iterator[Problem]:
    """Only of images that services have now. A lack of hosts is no problem of each image."""
    records = (it for it in view.all(ImageRecord) if it.origin == LOCAL and len(ready(view, it.spares)) < SPARES)
    troubled = [it for it in records if it.errors or not ready(view, it.spares)]
    users = services_by_key(view.all(Service)) if troubled else {}
    for record in (it for it in troubled if it.id in users):
        found, name = safety_of(view, record, users[record.id]), record.reference.partition("@")[0]
        subject = f"an image of {', '.join(found.services[:3])}"
        if found.state is CopyState.MISSING:
            text = f"{subject} is on no running host and in no registry"
            yield Problem(kind=KIND, id=record.id, name=name, text=text, reason=found.reason, severity="bad")
        elif found.state is CopyState.EXPOSED and is_sharing(view):
            yield Problem(kind=KIND, id=record.id, name=name, text=f"{subject} lacks a spare", reason=found.reason)
