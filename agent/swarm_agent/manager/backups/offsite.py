"""Reads and changes the stored settings and state of the off-site copy (docs/design/backups.md)."""

from __future__ import annotations

import base64
import enum
import hmac
import random

from msgspec.structs import replace

from swarm_agent.manager.control import backup_plans as plans
from swarm_agent.manager.predicates import is_drained, node_is_lost
from swarm_agent.model.backup.backup_messages import Access, OffsiteOrder
from swarm_agent.model.backup.backups import CLUSTER, STATE, BackupState, OffsiteCopy, Snapshot
from swarm_agent.model.backup.offsite import OFFSITE, Offsite
from swarm_agent.model.errors import BadRequest, Conflict
from swarm_agent.model.host.disks import rate_shortage
from swarm_agent.model.ids import new_id
from swarm_agent.model.objects import Cluster, Node, Secret
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader


def get_setting(view: Reader) -> Offsite | None:
    """Return the off-site setting, or None if the cluster has no off-site copy."""
    found = view.get(Offsite, OFFSITE)
    return found if found is not None and found.repository else None


def require_setting(view: Reader) -> Offsite:
    """Return the off-site setting. Raises Conflict if the cluster has no off-site copy."""
    if (found := get_setting(view)) is None:
        raise Conflict("the cluster has no off-site copy", remedy="turn it on with swarm offsite set")
    return found


def is_covered(view: Reader, state: BackupState) -> bool:
    """Return whether the off-site copy includes these backups."""
    return get_setting(view) is not None and (state.id == STATE or state.plan.repository == CLUSTER)


def get_copy(state: BackupState) -> OffsiteCopy:
    return state.offsite or OffsiteCopy()


def list_snapshots(view: Reader, state: BackupState) -> list[Snapshot]:
    """Return the off-site backups as they were last listed, newest first."""
    return get_copy(state).snapshots if is_covered(view, state) else []


def is_behind(state: BackupState) -> bool:
    """Return whether the off-site copy lacks the last backup."""
    last = state.last
    if last is None:
        return False
    # A restored backup counts as one of the volume's series, whichever it came from.
    return all((it.job, it.time) != (last.job, last.time) for it in get_copy(state).snapshots)


class Phase(enum.Enum):
    """The phase of an off-site copy. If several apply, the first one counts."""

    RUNNING = enum.auto()
    NO_BACKUP = enum.auto()  # there is nothing to copy yet
    REQUESTED = enum.auto()  # a user has changed the setting or asked for a sync since the last job began
    FAILED = enum.auto()  # it waits for the next attempt, or for a new backup
    BEHIND = enum.auto()
    IN_STEP = enum.auto()

    @property
    def needs_job_now(self) -> bool:
        return self in (Phase.REQUESTED, Phase.BEHIND)


def derive_phase(state: BackupState, wanted: Offsite) -> Phase:
    """Derive the phase. The leader's next step and the health that users see both follow from it."""
    copy = get_copy(state)
    if copy.job is not None:
        return Phase.RUNNING
    if state.last is None:
        return Phase.NO_BACKUP
    if copy.round != wanted.round:
        return Phase.REQUESTED
    has_untried_backup = state.last.id != copy.job_wants and is_behind(state)
    if copy.error and not has_untried_backup:
        return Phase.FAILED
    return Phase.BEHIND if is_behind(state) else Phase.IN_STEP


def make_order(view: Reader, state: BackupState, name: str) -> OffsiteOrder:
    """Return what a host needs to open the off-site repository of the volume `name`. Raises ValueError."""
    if (found := get_setting(view)) is None or not is_covered(view, state):
        raise ValueError("the off-site copy is turned off")
    password = plans.access(view, state.plan, name).password
    access = Access(f"{found.repository}/{name}", password, found.secret.encode())
    return OffsiteOrder(
        access=access, writers=found.writers, claimed_at=found.claimed_at, append_only=found.append_only
    )


def rank_managers(view: Reader) -> list[Node]:
    """Return the nodes that may get the keys for copying and listing, the best first."""
    found = [it for it in view.find(Node, manages="yes") if not node_is_lost(it)]
    return sorted(found, key=lambda it: (rate_shortage(it), is_drained(it), it.id))


def read_state_password(view: Reader, given: str) -> bytes:
    """Return the password of the state backups; `given` if they are off. Raises BadRequest if the two differ."""
    state = view.get(BackupState, STATE)
    secret = view.by_name(Secret, state.plan.password_secret) if state is not None else None
    if secret is None:
        return given.strip().encode()
    known = base64.b64decode(secret.spec.data)
    if given and not hmac.compare_digest(known.strip(), given.encode().strip()):
        raise BadRequest(
            f"the password is not that of the state backups, which is in secret {secret.spec.name}; nothing was changed"
        )
    return known


def set_repository(tx: Tx, repository: str, keys: str, rng: random.Random, *, append_only: bool) -> None:
    """Set the repository and its keys. State backups must be on."""
    known = tx.get(Offsite, OFFSITE) or tx.create(Offsite(id=OFFSITE, writers=[tx.all(Cluster)[0].id]))
    if known.repository != repository:
        _forget_copies(tx)
        stays_paused = known.paused and bool(known.repository)  # a restore may know its repository by a new address
        known = known if stays_paused else _claim_repository(tx, known, rng)
    tx.update(replace(known, repository=repository, secret=keys, append_only=append_only, round=known.round + 1))


def disable_copy(tx: Tx, rng: random.Random) -> None:
    """Turn the off-site copy off. No off-site backup is deleted."""
    if (known := get_setting(tx)) is not None:
        _forget_copies(tx)
        tx.update(replace(_claim_repository(tx, known, rng), repository="", secret=""))


def _forget_copies(tx: Tx) -> None:
    for state in tx.all(BackupState):
        if state.job is not None and state.job.offsite and not state.job.committed:
            raise Conflict(f"a {state.job.action} is reading the off-site copy; try again afterwards")
        if state.offsite is not None:
            tx.update(replace(state, offsite=None))


def request_sync(tx: Tx, rng: random.Random, *, init: bool, resume: bool) -> None:
    """Ask for a new state backup, and for a copy and a check of each repository. Raises Conflict."""
    known = require_setting(tx)
    if known.paused and not resume:
        raise Conflict(f"the off-site copy is paused: {PAUSED}")
    for state in tx.all(BackupState):
        changed = replace(state, offsite=replace(get_copy(state), held=False)) if init else state
        if known.paused and state.id == STATE and state.plan.repository == CLUSTER:
            changed = replace(changed, last=None)  # so the next backup may create the repository that the hosts took
        if changed != state:
            tx.update(changed)
    known = _claim_repository(tx, known, rng) if resume else known
    tx.update(replace(known, round=known.round + 1))


PAUSED = (
    "this cluster was restored from a backup, and the original cluster may still write to the repository; "
    "if the original is permanently gone, run swarm offsite resume"
)


def _claim_repository(tx: Tx, known: Offsite, rng: random.Random) -> Offsite:
    writers = [*known.writers, new_id(rng)] if known.paused else known.writers
    return replace(known, writers=writers, claimed_at=tx.now, paused=False)


def pause_restored_copy(tx: Tx) -> None:
    """Pause the copy in a state that was just restored. It may be a trial beside the cluster that it came from."""
    if (known := tx.get(Offsite, OFFSITE)) is None:
        return
    tx.update(replace(known, paused=True))
    for state in tx.all(BackupState):
        if state.offsite is not None and state.offsite.job is not None:
            tx.update(replace(state, offsite=replace(state.offsite, job=None)))
