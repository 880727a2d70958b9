"""Adds, replaces and removes access keys."""

from __future__ import annotations

import contextlib
import random
import re

from msgspec.structs import replace

from swarm_agent.access.advice import describe_exposure
from swarm_agent.access.ownership import Owners, stack_of
from swarm_agent.access.privileges import check_new_allow, is_root, parse_allow
from swarm_agent.access.writes import root_privileges
from swarm_agent.model import limits, times
from swarm_agent.model.errors import BadRequest, Conflict, NotFound, refusing
from swarm_agent.model.ids import new_id
from swarm_agent.model.kinds import Kind
from swarm_agent.model.objects import Config, Network, Secret, Service
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.service.runs import stack_in
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.model.stack.access import AccessKey, Grant, KeyRequest
from swarm_agent.model.stack.previews import PreviewSetup
from swarm_agent.pki.ssh_keys import read_public_key
from swarm_agent.store.tx import Tx
from swarm_client.rules.preview_names import name_set

from . import levels

_OBJECTS: dict[str, Kind] = {"network": Network, "secret": Secret, "config": Config, "service": Service}
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.@-]{0,63}")
_STACK = re.compile(r"[A-Za-z0-9]([A-Za-z0-9_-]{0,48}[A-Za-z0-9])?")  # the names of locks and runs cut a longer one
_TIME = re.compile(r"[2-9]\d{3}-\d\d-\d\d(T\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d))?", re.ASCII)


def add(
    tx: Tx, request: KeyRequest, *, by: str, may_replace: bool, rng: random.Random
) -> tuple[AccessKey | None, AccessKey]:
    """Returns the key that had this name, and the one that has it now. They are the same object if nothing changed.
    Raises BadRequest, Conflict, FailedPrecondition, InvalidArgument."""
    wanted = _checked(request)
    before = tx.by_name(AccessKey, wanted.name)
    for entry in wanted.grant.allow:
        if before is None or entry not in before.grant.allow:
            check_new_allow(entry)
    if before is not None:
        changes = differences(before, wanted)
        if not changes:
            return before, before
        if not may_replace:
            raise Conflict(f"access key {before.name} exists; give --replace to change its {'; '.join(changes)}")
    if wanted.expires_at and wanted.expires_at <= tx.now:
        expiry = _shown(wanted.expires_at)
        raise BadRequest(f"the key's expiry time {expiry} is in the past", remedy="give a later time with --expires")
    others = [key for key in tx.all(AccessKey) if key is not before]
    for other in others:
        if other.public_key == wanted.public_key:  # sshd would use the first line only
            raise Conflict(
                f"this public key has the name {other.name} already; change that access key, or use another public key"
            )
    if len(others) >= limits.ACCESS_KEYS.most:
        raise BadRequest(limits.refusal(limits.ACCESS_KEYS, len(others) + 1))
    if before is not None and before.public_key == wanted.public_key:
        changed = replace(before, name=wanted.name, grant=wanted.grant, expires_at=wanted.expires_at, added_by=by)
        return before, tx.update(changed)
    if before is not None:
        tx.delete(AccessKey, before.id)  # the logins of the former key must end
    return before, tx.create(replace(wanted, id=new_id(rng), added_by=by))


def require_unchanged(tx: Tx, name: str, updated_at: str) -> None:
    """Raise Conflict if the key was changed or removed after a client read it."""
    key = tx.by_name(AccessKey, name)
    if key is None or key.updated_at != updated_at:
        raise Conflict(f"access key {name} was changed or removed meanwhile; try again")


def describe_exposures(tx: Tx, before: AccessKey | None, key: AccessKey) -> list[str]:
    """Return what each new privilege of the key exposes, with the other stacks' services that it reaches now."""
    owners, found = Owners(tx), []
    for entry in (it for it in key.grant.allow if before is None or it not in before.grant.allow):
        others = sorted(it.name for it in _find_users(owners, entry) if stack_in(it.labels) not in key.grant.stacks)
        users = f" (used by {levels.format_names(others)})" if others else ""
        found.append(describe_exposure(entry) + users)
    return found


def _find_users(owners: Owners, entry: str) -> list[ServiceSpec]:
    kind, _, name = entry.partition("=")
    reader = owners.reader
    if kind in ("volume", "volume-ro"):
        return owners.find_users(name)
    if kind == "network" and (network := reader.by_name(Network, name)) is not None:
        return [it.spec for it in reader.find(Service, network_id=network.id)]
    specs = (service.spec for service in reader.all(Service))
    if kind in ("bind", "bind-ro"):
        return [spec for spec in specs if any(it.source == name for it in spec.task_template.container.mounts)]
    if kind == "secret":
        return [spec for spec in specs if any(it.secret_name == name for it in spec.task_template.container.secrets)]
    return [it.spec for it in reader.find(Service, http_host=name)] if kind == "host" else []


def remove(tx: Tx, name: str) -> None:
    """Raises NotFound."""
    key = tx.by_name(AccessKey, name)
    if key is None:
        raise NotFound(f"there is no access key {name}")
    tx.delete(AccessKey, key.id)


def differences(before: AccessKey, after: AccessKey) -> list[str]:
    """What differs between two keys of one name, such as "role from view to deploy"."""
    old, new = _described(before), _described(after)
    changes = [f"{part} from {old[part]} to {new[part]}" for part in old if old[part] != new[part]]
    return ["public key", *changes] if before.public_key != after.public_key else changes


def warnings_about(tx: Tx, key: AccessKey) -> list[str]:
    """What the administrator should know about a key's grant."""
    running = {service.spec.labels.get(STACK) for service in tx.all(Service)}
    seeds = {name_set(it.id): it.settings.seed for it in tx.all(PreviewSetup)}
    running.update(seeds)
    warnings = [f"there is no stack {it} yet; check its name" for it in key.grant.stacks if it not in running]
    for seed in filter(None, map(seeds.get, key.grant.stacks if key.grant.role == "deploy" else ())):
        warnings.append(f"through a preview, this key can read all backed-up data of stack {seed}")
    warnings += _list_taken_prefixes(Owners(tx), key.grant)
    warnings += _list_unknown_names(Owners(tx), key.grant)
    warnings += [f"with {it}, this key can become root on a host" for it in key.grant.allow if is_root(it)]
    if key.grant.role == "deploy":
        warnings += root_privileges(tx, key.grant.stacks)
    if key.expires_at and key.expires_at <= tx.now:
        warnings.append(f"access key {key.name} has expired")
    elif expiry := key.describe_expiry(times.parse_rfc3339(tx.now)):
        warnings.append(expiry)
    return warnings


def _list_unknown_names(owners: Owners, grant: Grant) -> list[str]:
    """Return a warning for each allowed object that the cluster does not have."""
    found = []
    for entry in grant.allow:
        kind, _, name = entry.partition("=")
        if kind in ("volume", "volume-ro", "subpath", "retention"):
            kind, is_unknown = "volume", "{{" not in name and owners.volume(name) is None
        else:
            is_stored = kind in _OBJECTS and entry not in ("network=host", "network=bridge")
            is_unknown = is_stored and owners.named(_OBJECTS[kind], name) is None
        if is_unknown:
            found.append(f"there is no {kind} {name} yet; check its name")
    return found


def _list_taken_prefixes(owners: Owners, grant: Grant) -> list[str]:
    """Return a warning for each other stack that has objects whose names the key's stacks reserve."""
    objects = [obj for kind in _OBJECTS.values() for obj in owners.reader.all(kind)]
    named = [(obj.spec.name, stack_of(owners.reader, obj)) for obj in objects]
    named += [(name, owners.volume(name) or "") for name in owners.volume_names]
    examples: dict[tuple[str, str], str] = {}
    for name, stack in sorted(named):
        if stack and (taker := owners.free_name(name, stack)) != stack and taker in grant.stacks:
            examples.setdefault((taker, stack), name)
    return [
        f"names that begin with {taker}_ are reserved for stack {taker}, but stack {stack} has {name}; "
        f"the keys of stack {stack} cannot create such names again"
        for (taker, stack), name in examples.items()
    ]


def _described(key: AccessKey) -> dict[str, str]:
    return {
        "name": key.name,
        "role": key.grant.role,
        "stacks": ", ".join(key.grant.stacks),
        "privileges": ", ".join(key.grant.allow) or "none",
        "expiry": _shown(key.expires_at) if key.expires_at else "never",
    }


def _shown(time: str) -> str:
    return f"{time[:19]}Z"


def _checked(request: KeyRequest) -> AccessKey:
    limits.check_spec(request)
    if not _NAME.fullmatch(request.name):
        raise BadRequest(f"{request.name[:80]!r} is not a valid key name; use up to 64 letters, digits and _ . @ -")
    with refusing(f"access key {request.name}: ", BadRequest):
        public_key = read_public_key(request.public_key)
    grant, expires_at = _checked_grant(request.grant), _checked_time(request.expires_at)
    return AccessKey(name=request.name, public_key=public_key, grant=grant, expires_at=expires_at)


def _checked_grant(grant: Grant) -> Grant:
    if not grant.stacks:
        raise BadRequest("a key needs at least one stack")
    for stack in grant.stacks:
        if not _STACK.fullmatch(stack):
            raise BadRequest(
                f"{stack[:80]!r} is not a valid stack name for a key; use up to 50 letters, digits, _ and -"
            )
    if grant.allow and grant.role != "deploy":
        raise BadRequest(f"the role {grant.role} is read-only, so it cannot have privileges")
    return Grant(role=grant.role, stacks=sorted(set(grant.stacks)), allow=sorted(set(map(parse_allow, grant.allow))))


def _checked_time(text: str) -> str:
    """In UTC and in whole seconds. A date means its beginning."""
    if not text:
        return ""
    if _TIME.fullmatch(text):
        with contextlib.suppress(ValueError, OverflowError):
            moment = times.parse_rfc3339(text if "T" in text else f"{text}T00:00:00Z")
            return times.rfc3339(moment - moment % times.SECOND)
    raise BadRequest(f"the expiry {text[:80]!r} is neither a date nor a time such as 2030-01-31T12:00:00Z")
