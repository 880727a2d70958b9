"""Builds submissions of releases, as a client would."""

from __future__ import annotations

import secrets
from typing import Any

from swarm_agent.manager import history
from swarm_agent.model.stack.releases import Release
from tests.support.waiting import until

from .kit import Door

RELEASES = "/swarm-agent/v1/releases"


def make_submission(door: Door, *steps: dict[str, Any], stack: str = "shop", **more: Any) -> dict[str, Any]:
    """Return a release that gets an entry in the history, and whose plan has seen the stack as it is."""
    view = door.store.view()
    return {
        "ID": secrets.token_hex(12),
        "Stack": stack,
        "User": "anna",
        "Entry": {"Stack": stack},
        "Terms": {"Waits": False},
        "SeenEntry": max((entry.number for entry in history.of_stack(view, stack)), default=0),
        "SeenServices": {service.id: service.version.index for service in history.services_of(view, stack)},
        "Steps": steps,
        "Total": len(steps),
        **more,
    }


async def await_result(door: Door, id_: str) -> Release:
    """Return a release once it has its result."""
    await until(lambda: door.store.view().get(Release, id_).result)
    return door.store.view().get(Release, id_)


async def carry_out(door: Door, *steps: dict[str, Any], **more: Any) -> Release:
    """Submit a release, and wait for its result. Without steps, it records the stack in the history."""
    status, answer = await door.call("POST", RELEASES, make_submission(door, *steps, **more))
    assert status == 201, answer
    return await await_result(door, answer["ID"])
