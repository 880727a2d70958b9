"""Makes a state backup due soon after a change, so that a restore brings back no removed key or former password."""

from __future__ import annotations

from msgspec.structs import replace

from swarm_agent.manager.reconcile.key_loop import Clock
from swarm_agent.manager.reconcile.single_loop import SingleLoop
from swarm_agent.model.backup import restoring
from swarm_agent.model.backup.backups import STATE, BackupState
from swarm_agent.model.objects import Cluster
from swarm_agent.model.times import SECOND
from swarm_agent.store.store import Store
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Change, Reader

from . import state_changes
from .state_changes import digest_changes, read_revision

QUIET = 10.0  # seconds without a further change, so that the changes of one command share a backup
LONGEST_WAIT = 60.0  # seconds after the first change
PERIOD = 2.0  # seconds between passes while a change waits


class StateSaver(SingleLoop):
    """Requests state backups on the leader. `BackupLoop` starts each backup, and retries it after a failure."""

    NAME = "state-saver"

    def __init__(self, store: Store, *, clock: Clock) -> None:
        super().__init__(store)
        self._clock = clock
        self._unsaved = ""  # the digest that waits for a backup
        self._first_change = self._last_change = 0

    def concerns(self, change: Change) -> bool:
        if self._unsaved:  # the timer runs, so a burst of writes does not compute a digest for each
            return False
        if change.kind in state_changes.KINDS:
            is_on = self._store.view().get(BackupState, STATE) is not None
            return is_on and read_revision(change.old) != read_revision(change.new)
        return change.kind is BackupState and (change.new or change.old).id == STATE

    async def reconcile(self) -> None:
        unsaved, now = _find_unsaved_digest(self._store.view()), self._clock()
        if not self._unsaved:
            self._first_change = now
        if unsaved != self._unsaved:
            self._unsaved, self._last_change = unsaved, now
        self.every = PERIOD if unsaved else None
        due_at = min(self._last_change + int(QUIET * SECOND), self._first_change + int(LONGEST_WAIT * SECOND))
        if unsaved and now >= due_at:
            await self._store.update(_request_backup)
            self._unsaved = ""


def _find_unsaved_digest(view: Reader) -> str:
    """Return the digest of the state if it needs a backup and can get one now; otherwise ""."""
    state = view.get(BackupState, STATE)
    if state is None or not state.plan.schedule:
        return ""
    is_restoring = any(restoring.LABEL in cluster.spec.labels for cluster in view.all(Cluster))
    if is_restoring or state.job is not None:  # the end of a running backup would clear the request
        return ""
    digest = digest_changes(view)
    return digest if digest != state.changes else ""


def _request_backup(tx: Tx) -> None:
    state = tx.get(BackupState, STATE)
    if state is not None and (digest := _find_unsaved_digest(tx)):
        tx.update(replace(state, changes=digest, retry_at=tx.now, failures=0))
