"""The rollback of a stack, with the planner and the checks of `swarm rollback`. The functions block.

The browser first gets a plan, and confirms it by its digest. The server keeps nothing in between: it plans again, and
submits only an equal plan. The page has no `--allow`, so a finding that needs consent is a refusal.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from dataclasses import dataclass, field

from swarm_client.api.client import Client
from swarm_client.api.errors import ClientError
from swarm_client.api.levels import require_release
from swarm_client.deploy.changes import DeclareService, Plan, Remove
from swarm_client.deploy.rollout.following import Follower
from swarm_client.operations.stack_rollback import RollbackOptions, StackRollback
from swarm_client.rules.findings import Consent
from swarm_client.rules.levels import RELEASE_OBJECTS
from swarm_client.rules.remedies import advise_commands
from swarm_client.rules.words import format_stamp


@dataclass
class RollbackPlan:
    """What the confirmation shows. `number` and `about` describe the deployment that it restores."""

    number: int
    about: str
    plan: list[str]
    digest: str
    warnings: list[str] = field(default_factory=list)
    refusal: str = ""


def roll_back(client: Client, stack: str, number: int | None, user: str, digest: str | None) -> RollbackPlan:
    """Plan a rollback, and submit it if the user has confirmed a `digest`. Raises ClientError."""
    follower = Follower(client, stack)
    rollback = StackRollback(follower, RollbackOptions(number, dry_run=digest is None, user=user), Consent())
    with advise_commands():
        require_release(client, RELEASE_OBJECTS, "a rollback")
        plan, entry = rollback.plan(), rollback.entry
        changes = list(_describe_changes(plan)) or [
            f"The services already have the version of deployment {entry.number}."
        ]
        about = ", ".join(filter(None, (format_stamp(entry.created_at), entry.user, entry.commit)))
        told = RollbackPlan(
            entry.number, about, changes, hashlib.sha256(repr((entry.id, changes)).encode()).hexdigest()
        )
        try:
            rollback.check()
        except ClientError as refusal:
            if digest is not None:
                raise
            told.refusal = refusal.text
        told.warnings = [*plan.list_notes(), *follower.outcome.warnings]
        if digest == told.digest:
            rollback.submit()
        elif digest is not None:
            raise ClientError(f"{stack} has changed since this plan", remedy="close this window, and roll back again")
    return told


def _describe_changes(plan: Plan) -> Iterator[str]:
    """Yield a line for each service. Only images are shown with their values, because other values may be passwords."""
    for change in plan.changes:
        if isinstance(change, Remove) and change.kind == "service":
            yield f"{change.name} is removed"
        elif isinstance(change, DeclareService) and change.current is None:
            yield f"{change.name} is created"
        elif isinstance(change, DeclareService):
            options = (f"image {_shorten(new)}" if key == "image" else key for key, new in change.after.items())
            yield f"{change.name} gets: {', '.join(options)}" if change.after else f"{change.name} runs again"


def _shorten(image: str) -> str:
    name, mark, digest = image.partition("@sha256:")
    return name + mark + digest[:12]
