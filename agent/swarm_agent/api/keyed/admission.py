"""Whether a key counts now. The door asks for each request, and the leader again in each transaction."""

from __future__ import annotations

from msgspec.structs import replace

from swarm_agent.model.errors import Unauthorized
from swarm_agent.model.stack.access import AccessKey, Grant
from swarm_agent.model.stack.previews import Preview, PreviewSetup
from swarm_agent.model.times import parse_rfc3339
from swarm_agent.store.view import Reader
from swarm_client.rules.preview_names import name_set
from swarm_client.rules.words import format_stamp


class KeyRefused(Unauthorized):
    """The key is unknown, has expired, or has another grant than when the request began."""

    kind = "access-key"


class WidenedGrant(Grant, frozen=True):
    """A grant with the previews that it covers now."""

    stored: Grant | None = None


def _widen_grant(view: Reader, grant: Grant) -> Grant:
    """Return the grant with the stacks that PROJECT-previews stands for."""
    setups = {it.id: it for it in view.all(PreviewSetup) if name_set(it.id) in grant.stacks}
    if not setups:
        return grant
    stacks = [it.id for it in view.all(Preview) if it.project in setups]
    allowed = [entry for setup in setups.values() for entry in setup.settings.allow]
    has_other_stacks = len(grant.stacks) > len(setups)  # these must not gain the privileges of previews
    allow = grant.allow if has_other_stacks else [*grant.allow, *allowed]
    return WidenedGrant(role=grant.role, stacks=[*grant.stacks, *stacks], allow=allow, stored=grant)


def admit(view: Reader, key_id: str, now: str) -> AccessKey:
    """Raises KeyRefused."""
    key = view.get(AccessKey, key_id)
    if key is None:
        raise KeyRefused("this access key was removed; an administrator can add it with `swarm access add`")
    if key.expires_at and parse_rfc3339(key.expires_at) <= parse_rfc3339(now):
        remedy = f"an administrator can renew it with `swarm access grant {key.name} --expires 90d`"
        raise KeyRefused(f"the access key {key.name} expired at {format_stamp(key.expires_at)}", remedy=remedy)
    return replace(key, grant=_widen_grant(view, key.grant))


def confirm(view: Reader, key: AccessKey, now: str) -> None:
    """Raise KeyRefused unless an admitted key may still do the same."""
    grants = key.grant, admit(view, key.id, now).grant
    before, present = (it.stored if isinstance(it, WidenedGrant) else it for it in grants)  # previews come and go
    if present != before:
        raise KeyRefused(f"the permissions of the access key {key.name} have just changed; try again")
