"""Deletes the variables of a removed stack when nothing of it has been left for a long time.

A variable may be the only copy of a password for data. So each doubt keeps them: a stack whose data may lie where the
cluster cannot see it is marked for good, and one that no user has removed gets no `VariableExpiry`. As for previews,
the event loop's clock counts the time, so the variables may expire late but never early.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from functools import partial

from msgspec.structs import replace

from swarm_agent.access.ownership import stack_of
from swarm_agent.model.backup.backup_labels import REPOSITORY
from swarm_agent.model.backup.backups import BackupState
from swarm_agent.model.kinds import Kind
from swarm_agent.model.objects import Config, Network, Secret, Service
from swarm_agent.model.specs import Mount, ServiceSpec
from swarm_agent.model.stack.access import AccessKey
from swarm_agent.model.stack.deployments import Deployment, KeptService
from swarm_agent.model.stack.previews import PreviewSetup
from swarm_agent.model.stack.variables import Variable, VariableExpiry, VariableRecord
from swarm_agent.model.times import SECOND, rfc3339
from swarm_agent.model.volume.project_folders import CONTENT
from swarm_agent.model.volume.volumes import HostVolumes, Volume
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader
from swarm_client.rules.preview_names import name_set
from swarm_client.rules.variable_expiry import EXPIRY_DAYS

from .reconcile.single_loop import BackgroundLoop

log = logging.getLogger(__name__)

PERIOD = 6 * 3600  # seconds between passes
LIFETIME = EXPIRY_DAYS * 24 * 3600 + PERIOD  # the first pass counts a whole period
_LASTING: tuple[Kind, ...] = (Service, Network, Secret, Config, Volume, Deployment)


def note_outside_data(tx: Tx, stack: str, spec: ServiceSpec) -> None:
    """Rule out the expiry if this service's data can outlast the stack. The history forgets such a service in time."""
    if not _may_have_data_elsewhere(stack, spec):
        return
    if (expiry := tx.get(VariableExpiry, stack)) is None:
        tx.create(VariableExpiry(id=stack, never=True))
    elif not expiry.never:
        tx.update(replace(expiry, never=True))


def begin_expiry(tx: Tx, stack: str, *, is_removed: bool) -> None:
    """Call it before a stack's history is deleted. `is_removed`: a user has removed the stack."""
    entries = tx.find(Deployment, stack=stack)
    specs = [kept.spec for entry in entries for kept in tx.find(KeptService, deployment_id=entry.id)]
    for spec in specs:  # an earlier release may have kept them
        note_outside_data(tx, stack, spec)
    earlier = tx.get(VariableExpiry, stack)
    if earlier is not None and (earlier.never or not entries):
        return
    if earlier is not None:  # it was deployed again since the last pass
        tx.delete(VariableExpiry, stack)
    if not is_removed:
        return
    has_backups = any(stack_of(tx, state) == stack for state in tx.all(BackupState))
    has_values = bool(tx.find(Variable, stack=stack)) or bool(tx.find(VariableRecord, stack=stack))
    if specs and has_values and not has_backups:
        tx.create(VariableExpiry(id=stack, index=tx.index, seconds_left=LIFETIME))


def _may_have_data_elsewhere(stack: str, spec: ServiceSpec) -> bool:
    """Backups outlast their volume, and so does the data of a volume with a driver."""
    written = [mount for mount in spec.task_template.container.mounts if not mount.read_only]
    return REPOSITORY in spec.labels or any(_leads_elsewhere(stack, mount) for mount in written)


def _leads_elsewhere(stack: str, mount: Mount) -> bool:
    if mount.type != "volume":
        return mount.type not in ("tmpfs", CONTENT)
    driver = mount.volume_options.driver_config if mount.volume_options is not None else None
    has_driver = driver is not None and (driver.name not in ("", "local") or bool(driver.options))
    return has_driver or bool(mount.source and not _is_named_after(stack, mount.source))


def _is_named_after(stack: str, volume: str) -> bool:
    """Hosts report no labels, so only such a name tells that a stack has left a volume."""
    return volume.startswith((f"{stack}_", f"{stack}."))


def predict_expiry(view: Reader, stack: str, now: int) -> str:
    """Return the earliest time at which the stack's variables expire; "" if no time is running."""
    expiry = view.get(VariableExpiry, stack)
    if expiry is None or expiry.never or _is_cancelled(view, expiry) or _Remains(view).hold(expiry):
        return ""
    return rfc3339(now + max(expiry.seconds_left - PERIOD, 0) * SECOND)


def _is_cancelled(view: Reader, expiry: VariableExpiry) -> bool:
    """Return whether somebody has deployed the stack again, or has set one of its variables."""
    changed = (it.version.index > expiry.index for it in view.find(Variable, stack=expiry.id))
    return any(changed) or bool(view.find(Deployment, stack=expiry.id))


class _Remains:
    """What is left of stacks in one state of the store."""

    def __init__(self, view: Reader) -> None:
        self._stacks = {stack_of(view, obj) for kind in _LASTING for obj in view.all(kind)}
        self._stacks.update(stack for key in view.all(AccessKey) for stack in key.grant.stacks)
        self._stacks.update(name_set(setup.id) for setup in view.all(PreviewSetup))
        self._volumes = {name for host in view.all(HostVolumes) for name in host.names}
        self._volumes.update(volume.name for volume in view.all(Volume))

    def hold(self, expiry: VariableExpiry) -> bool:
        """Return whether anything of this stack exists."""
        return expiry.id in self._stacks or any(_is_named_after(expiry.id, name) for name in self._volumes)


def count_down(tx: Tx, stacks: Sequence[str], seconds: int) -> None:
    """Let time pass for the expiries of these stacks."""
    remains = _Remains(tx)
    for expiry in filter(None, (tx.get(VariableExpiry, stack) for stack in stacks)):
        left = LIFETIME if remains.hold(expiry) else expiry.seconds_left - seconds
        if expiry.never:
            if not tx.find(Variable, stack=expiry.id) and not tx.find(Deployment, stack=expiry.id):
                tx.delete(VariableExpiry, expiry.id)
        elif _is_cancelled(tx, expiry):
            tx.delete(VariableExpiry, expiry.id)
        elif left <= 0:
            log.info("stack %s has been gone for %d days; deleting its variables", expiry.id, EXPIRY_DAYS)
            _delete_variables(tx, expiry.id)
        elif left != expiry.seconds_left:
            tx.update(replace(expiry, seconds_left=left))


def _delete_variables(tx: Tx, stack: str) -> None:
    for stored in (*tx.find(Variable, stack=stack), *tx.find(VariableRecord, stack=stack)):
        tx.delete(type(stored), stored.id)
    tx.delete(VariableExpiry, stack)


class VariableSweeper(BackgroundLoop):
    """Runs on the leader."""

    NAME = "variable-sweeper"

    def __init__(self, store: Store) -> None:
        super().__init__(every=PERIOD)
        self._store = store
        self._counted_to: float | None = None

    async def reconcile(self) -> None:
        now = asyncio.get_running_loop().time()
        seconds, self._counted_to = 0 if self._counted_to is None else int(now - self._counted_to), now
        stacks = [expiry.id for expiry in self._store.view().all(VariableExpiry)]
        await self._store.update_in_parts(stacks, partial(count_down, seconds=seconds))
