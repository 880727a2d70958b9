"""Takes a stack back to an older version, and forward again if that is worse. A failed release and `swarm rollback`
both do this.

Data is never undone, so a migration may have broken the old version. Only the site check shows that. The secrets,
configs and networks of the newer version therefore stay until the site has been judged.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field, replace

from ..api.errors import ClientError
from ..api.polling import Tell
from ..api.reading import Access
from ..api.schema import ServiceSpec
from ..rules.reasons import omit_advice
from .changes import Change, Plan, Remove
from .deployed import read_deployed
from .desired import Options
from .image.images import find_built_services
from .plan.downgrades import list_downgrades
from .progress import FAILED, READY, WORKING, Status
from .returning import describe_proxy_restart, plan_proxy_restart, prepare_forward
from .rollout.applying import Applier
from .rollout.rolling import Rollout, RolloutError, Show
from .rollout.site import SiteCheck
from .state import State

PROXY_SECONDS = 8  # for a proxy to find a new address by itself
SITE_SECONDS = 45


@dataclass
class Move:
    """How one change of version has ended. `site` is None if nothing has judged the site."""

    rollout: Rollout
    error: ClientError | None = None
    site: Status | None = None
    is_down: bool = False  # a probe has failed, and not only some visitors
    lines: list[str] = field(default_factory=list)  # about the site
    removals: list[Change] = field(default_factory=list)  # that are left for `finish`

    @property
    def site_works(self) -> bool:
        """Whether the site is known to answer as before."""
        return self.site is not None and self.site.state == READY and bool(self.site.evidence)

    @property
    def site_fails(self) -> bool:
        """Whether the site is known to answer worse than before."""
        return self.site is not None and self.site.state == FAILED

    @property
    def site_is_doubtful(self) -> bool:
        """Whether the site check has failed, or has not ended in time."""
        return self.site is not None and self.site.state != READY

    @property
    def is_refuted(self) -> bool:
        """Whether this version answers badly. The cluster itself undoes the update of a routed service that does."""
        return self.site_fails or self.rollout.has_bad_answers()

    @property
    def cause(self) -> str:
        """The error without a rollout's own list of versions, which would call a failed release "old"."""
        return self.error.cause if isinstance(self.error, RolloutError) else str(self.error or "")


@dataclass(frozen=True)
class Retreat:
    """`site` has its baseline. The methods raise ClientError."""

    access: Access
    applier: Applier
    options: Options
    site: SiteCheck | None
    show: Show
    tell: Tell
    site_seconds: float = 0  # for the site check, if it may take longer than SITE_SECONDS

    def move(self, state: State, plan: Plan, version: str = "old") -> Move:
        """Apply a plan except for its removals of objects, and judge the site. A failure is part of the result."""
        removals: list[Change] = [it for it in plan.changes if isinstance(it, Remove) and it.kind != "service"]
        first = replace(plan, changes=[it for it in plan.changes if it not in removals])
        rollout = Rollout(self.access.client, state, first, self.applier, self.options, version=version)
        move = Move(rollout, removals=removals)
        try:
            rollout.run(self.show, self.tell)
        except ClientError as error:
            move.error, move.is_down = error, rollout.has_bad_answers()
            return move
        self._judge_site(move, state.stack, plan)
        return move

    def finish(self, move: Move) -> None:
        """Remove what only the version before this move has used."""
        for change in move.removals if move.error is None else ():
            self.applier.apply_change(change)

    def go_forward(
        self, stack: str, back: Move, versions: Iterable[dict[str, ServiceSpec]], spared: Collection[str]
    ) -> Move | None:
        """Try these versions in turn, after `back` was refuted. Return the move to the first that is better."""
        for attempt, specs in enumerate(versions):
            self.tell("The old version fails the check. Going forward again.")
            state = read_deployed(self.access, stack)
            if attempt:  # the last attempt may have brought a newer image than this version has
                built = dict.fromkeys(find_built_services(self.access.client, state), "")
                spared = {*spared, *(it.name for it in list_downgrades(state, specs.values(), built))}
            state, plan = prepare_forward(self.access.client, state, specs, self.options.uses_key, spared)
            move = self.move(state, plan, "new")
            if move.error is not None:  # the other services may be enough for the site
                self._judge_site(move, stack, plan)
            may_serve = not move.is_down and (move.site_fails or move.error is None)  # also if nobody knows
            if move.site_works or (back.is_down and may_serve):
                return move
        return None

    def _judge_site(self, move: Move, stack: str, applied: Plan) -> None:
        """A service that was created again has a new address, and a proxy such as nginx resolves names only once."""
        if self.site is None:
            return
        has_new_address = any(change.current is None for change in applied.services.values())
        seconds = max(SITE_SECONDS, self.site_seconds)
        try:
            status = self.site.await_recovery(PROXY_SECONDS) if has_new_address else Status(WORKING, "")
            if has_new_address and status.state != READY:
                state = read_deployed(self.access, stack)
                if (plan := plan_proxy_restart(state, applied)).changes:
                    Rollout(self.access.client, state, plan, self.applier, self.options, version="restarted").run(
                        self.show
                    )
                    move.lines.append(describe_proxy_restart(plan.services))
            move.site = status if status.state == READY else self.site.await_recovery(seconds)
        except ClientError as error:
            move.lines.append(f"cannot confirm that the site works again: {error}")
            return
        move.is_down = self.site.is_down
        move.lines += [move.site.text] if move.site.text else []


def describe_forward(back: Move, forward: Move) -> list[str]:
    """Return the lines that say why the services have the newer version, and how the site is."""
    evidence = back.site.evidence if back.site else back.rollout.statuses[back.rollout.culprit].evidence
    lines = [f"going back was worse, because the old version fails the check: {omit_advice(evidence)}"]
    names = ", ".join(service["Spec"]["Name"] for service in forward.rollout.services.values())
    lines.append(f"went forward again to the newer version{f': {names}' if names else ''}")
    return [*lines, *([f"not all services did: {forward.cause}"] if forward.error else []), *forward.lines]
