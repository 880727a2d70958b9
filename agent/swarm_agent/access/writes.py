"""The one check of a key's transactions. It judges what was written, and not what was asked for.

So creation, update, rollback, revival, runs and the plan all pass the same rules.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from functools import cache
from typing import Any, TypeVar

from swarm_agent.images.references import registry_host
from swarm_agent.model.backup.backups import BackupState, JobAction
from swarm_agent.model.backup.proofs import ProofState
from swarm_agent.model.errors import ClusterError, Forbidden
from swarm_agent.model.kinds import Kind
from swarm_agent.model.objects import Config, Network, Secret, Service
from swarm_agent.model.routing.maintenance import Maintenance
from swarm_agent.model.stack.access import Grant
from swarm_agent.model.stack.deployments import KeptService, Retired
from swarm_agent.model.stack.variables import Variable, VariableExpiry, VariableRecord
from swarm_agent.model.volume.project_folders import images_of
from swarm_agent.model.volume.volume_messages import DataOrigin
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader
from swarm_client.rules.grants import LOST_FOR_GOOD

from . import images
from .fields import Declared, privileges
from .ownership import Owners, stack_of
from .privileges import BY_ADMINISTRATOR, NEVER, Privilege, is_root, never
from .reads import DryRun

R = TypeVar("R")

_DECLARED: tuple[Kind, ...] = (Service, Network, Secret, Config)
WRITABLE = (
    *_DECLARED,
    Maintenance,
    Retired,
    Variable,
    VariableRecord,
    VariableExpiry,
    Volume,
    BackupState,
    ProofState,
)
"""A key writes no other kind."""

CONFLICT = (
    "the change conflicts with something outside this key's stacks, or with a limit of the cluster; an administrator "
    "who makes the same change sees the cause"
)


class NotGranted(Forbidden):
    def __init__(self, missing: list[Privilege]) -> None:
        misnamed = {it.extent for it in missing if it.is_name_clash}  # nobody meant to borrow these volumes
        missing = [it for it in missing if it.kind != BY_ADMINISTRATOR or it.extent not in misnamed]
        super().__init__("; ".join(dict.fromkeys(it.refusal for it in missing)))
        self.missing, self.part = missing, missing[0].part


class UsedByOthers(Forbidden):
    """A key's network, secret or config cannot be removed. It does not name the user."""

    kind = "used-by-others"

    def __init__(self, obj: Network | Secret | Config) -> None:
        super().__init__(f"{obj.KIND} {obj.spec.name} stays, because something outside this key's stacks uses it")


def transact(grant: Grant, tx: Tx, fn: Callable[[Tx], R]) -> R:
    """Run a key's transaction. Raises Forbidden, and the errors of `fn`. The caller discards `tx` then.

    The errors of the control functions name services, secrets and ports. So `fn` first runs where other stacks do not
    exist. An error that only the real run has is about them, and loses its text."""
    dry_run = DryRun(grant, tx)
    fn(dry_run)
    check_writes(grant, dry_run.scope.owners, dry_run)
    try:
        result = fn(tx)
    except ClusterError as error:
        hidden = _explain_conflict(dry_run)
        hidden.part = error.part
        raise hidden from None
    check_writes(grant, dry_run.scope.owners, tx)
    return result


def _explain_conflict(dry_run: DryRun) -> Forbidden:
    """Return the error for a change that only succeeds where other stacks do not exist."""
    changes = [(kind, id_, new) for (kind, id_), new in dry_run.written.items() if kind in _DECLARED]
    if len(changes) == 1:
        kind, id_, new = changes[0]
        old = dry_run.scope.whole.get(kind, id_)
        if new is None and isinstance(old, Network | Secret | Config):
            return UsedByOthers(old)
    return Forbidden(CONFLICT)


def list_lent_objects(grant: Grant, before: Reader, after: Reader) -> list[str]:
    """Return a warning for each network, secret and config that others use, if its stack loses its last service."""
    had_services, has_services = ({stack_of(view, it) for it in view.all(Service)} for view in (before, after))
    emptied = (had_services - has_services).intersection(grant.stacks)
    used: list[Network | Secret | Config | None] = []
    for service in after.all(Service) if emptied else ():
        if stack_of(after, service) not in grant.stacks:
            container = service.spec.task_template.container
            used += [after.get(Network, it.target) for it in service.spec.task_template.networks]
            used += [after.get(Secret, it.secret_id) for it in container.secrets]
            used += [after.get(Config, it.config_id) for it in container.configs]
    return sorted({str(UsedByOthers(obj)) for obj in used if obj is not None and stack_of(after, obj) in emptied})


def check_writes(grant: Grant, before: Owners, tx: Tx) -> None:
    """Raise NotGranted unless the grant allows each difference between the whole store `before` and `tx`."""
    missing = []
    for (kind, id_), new in tx.written.items():
        if (old := before.reader.get(kind, id_)) is not new:
            missing += _lacking(grant, before, old, new)
    if missing:
        raise NotGranted(missing)


def _lacking(grant: Grant, owners: Owners, old: Any, new: Any) -> list[Privilege]:
    reader, kind = owners.reader, type(new if new is not None else old)
    if grant.role != "deploy":
        return [never(f"the role {grant.role} is read-only")]
    if kind is Retired and new is None and _only_kept_for(grant, reader, old):
        return []
    sides = [it for it in (old, new) if it is not None]
    stacks = {(owners.volume(it.name) or "") if kind is Volume else stack_of(reader, it) for it in sides}
    if kind not in WRITABLE or len(stacks) > 1 or "" in stacks or not stacks <= set(grant.stacks):
        granted = " or ".join(grant.stacks)
        return [never(f"the {kind.KIND} does not belong to the stack {granted}, or would change its stack")]
    if kind in (Volume, BackupState, ProofState) and not _keeps_data(old, new):
        return [never("the change would replace or delete a volume or its backups")]
    if kind is Secret and new is None and _opens_backups(reader, old):
        return [never(f"the secret {old.spec.name} is needed to open backups, whose data would be lost without it")]
    if kind not in _DECLARED or new is None or (old is not None and old.spec == new.spec):
        return []
    if old is None and owners.named(kind, new.spec.name) is not None:
        taken = f"the name {new.spec.name} is taken"  # a client that may see the network shares it, and creates none
        return [Privilege("network", new.spec.name, taken) if kind is Network else never(taken)]
    return missing_for(grant, owners, new, old)


def _only_kept_for(grant: Grant, reader: Reader, retired: Retired) -> bool:
    """A removed secret goes with the last deployment that keeps it, whoever had it."""
    keeping = {stack_of(reader, kept) for kept in reader.find(KeptService, blob_id=retired.id)}
    return bool(keeping) and keeping <= set(grant.stacks)


def _opens_backups(reader: Reader, secret: Secret) -> bool:
    return any(secret.spec.name.lower() == name.lower() for it in reader.all(BackupState) for name in it.passwords)


def _keeps_data(old: Any, new: Any) -> bool:
    if isinstance(new, Volume):  # a deployment may only say which host has the data that nobody has chosen yet
        return new.origin is DataOrigin.ADOPT and (old is None or not old.node_id)
    job = new.job if isinstance(new, BackupState) else None
    if job is not None and (job.action is JobAction.RESTORE or job.expire_now):
        return old is not None and old.job == job
    return new is not None


def _logins(old: Any, new: Any) -> Iterator[Privilege]:
    """An update keeps the service's login, which may be an administrator's. Engines send it to the image's registry."""
    if not isinstance(old, Service) or not old.registry_auth or new.registry_auth != old.registry_auth:
        return
    known, wanted = ({*map(registry_host, images_of(it.spec.task_template))} for it in (old, new))
    for server in sorted(wanted - known - {"docker.io"}):
        cause = (
            f"the service's stored login would be sent to {server}, because the "
            "deployment has no login for that registry"
        )
        yield Privilege("registry", server, cause, part="Image")


def missing_for(grant: Grant, owners: Owners, obj: Declared, old: Declared | None = None) -> list[Privilege]:
    """The object's privileges that neither the grant allows, nor its stack has now."""
    stack = stack_of(owners.reader, obj)
    held = cache(lambda: {it for _, it in _held(owners, stack)})
    needed = (it for it in privileges(owners, obj) if not _is_granted(grant, it) and not it.is_among(held()))
    return [*dict.fromkeys(needed), *(it for it in _logins(old, obj) if not it.is_allowed_by(grant.allow))]


def _is_granted(grant: Grant, privilege: Privilege) -> bool:
    if privilege.kind == "image":
        return not images.refusal(grant, privilege.extent)
    return privilege.is_allowed_by(grant.allow) or (privilege.owner != "" and privilege.owner in grant.stacks)


def _held(owners: Owners, stack: str) -> Iterator[tuple[Declared, Privilege]]:
    """Previous and kept specs do not count, so a rollback cannot bring back what an administrator has removed."""
    for kind in _DECLARED:
        for obj in (it for it in owners.reader.all(kind) if stack_of(owners.reader, it) == stack):
            yield from ((obj, it) for it in privileges(owners, obj) if it.may_stay)


def lost_privileges(grant: Grant, before: Reader, after: Reader) -> list[str]:
    """What the key's stacks lose between two states of the whole store, and the key cannot give back, as warnings."""
    found = []
    for stack in grant.stacks:
        had = {it for _, it in _held(Owners(before), stack) if it.kind != NEVER and not _is_granted(grant, it)}
        kept = {it for _, it in _held(Owners(after), stack)} if had else set()
        if lost := sorted({it.title for it in had if not it.is_among(kept)}):
            found.append(f"stack {stack} loses {', '.join(lost)}. {LOST_FOR_GOOD}")
    return found


def root_privileges(reader: Reader, stacks: Collection[str]) -> list[str]:
    """What these stacks have now that makes their deploy keys root on a host, as warnings."""
    owners = Owners(reader)
    found = {
        f"{obj.KIND} {obj.spec.name} has {it.kind}={it.value}, so a key that deploys {stack} can become root on a host"
        for stack in stacks
        for obj, it in _held(owners, stack)
        if is_root(f"{it.kind}={it.value}")
    }
    return sorted(found)
