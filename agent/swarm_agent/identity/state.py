"""A node's persistent state: its cluster, its identity, and the managers' last known addresses."""

from __future__ import annotations

import secrets
import shutil
from pathlib import Path

import msgspec

from swarm_agent.model import levels
from swarm_agent.model.report.quorum import QuorumRecovery
from swarm_agent.model.session import ManagerPeer
from swarm_agent.pki.authority import Identity
from swarm_agent.pki.files import write_vital

from .addresses import Resolved, is_here, join_host_port

FORMAT = 1
"""The version of state.json. A new field with a default needs no new format; a changed meaning does."""

_LOOPBACK = {"0.0.0.0": "127.0.0.1", "::": "::1"}


class StateError(Exception):
    """The state on disk cannot be read; the message says which file and what to do."""


class _Needs(msgspec.Struct, frozen=True):
    """The fields of state.json that say which agents may read the rest. Releases before 0.5 write neither."""

    format: int = 1
    level: int = 0


class SavedState(Resolved, frozen=True, kw_only=True):
    """`state.json` in the state folder. A host that has it is a member."""

    node_id: str
    cluster_id: str
    role: str  # the last known role: manager or worker
    managers: list[ManagerPeer]
    raft_id: int = 0
    # Whether the advertised address was this host's own when it was chosen. If not (NAT), it never changes.
    advertise_own: bool = False
    level: int = 0  # the cluster's feature level as the leader last sent it; 0: unknown
    moves: int = 0  # how often the advertised address has changed
    clone: bool = False  # another host is this node (clones.py), so this one must not act as it
    recovery: QuorumRecovery | None = None  # a recovery of the quorum, until the store has its record

    def reach(self, address: str) -> str:
        """host:port at which this host reaches the manager at `address`. A host behind NAT often cannot reach the
        address that it advertises, so it uses its own manager's listen address."""
        if address != self.advertise_addr:
            return address
        return join_host_port(_LOOPBACK.get(self.listen, self.listen), self.listen_port)


def new_raft_id() -> int:
    """An id for a new raft member. No id is used twice."""
    return secrets.randbits(63) | 1


def state_at(where: Resolved, identity: Identity, manager: ManagerPeer) -> SavedState:
    """The saved state of a new member that knows one manager."""
    return SavedState(
        node_id=identity.node_id,
        cluster_id=identity.cluster_id,
        role=identity.role,
        managers=[manager],
        raft_id=new_raft_id() if identity.role == "manager" else 0,
        advertise_own=is_here(where.advertise),
        **msgspec.structs.asdict(where),
    )


def first_manager(where: Resolved, node_id: str, cluster_id: str) -> SavedState:
    """The saved state of a cluster's only manager."""
    return state_at(where, Identity(node_id, "manager", cluster_id), ManagerPeer(node_id, where.advertise_addr))


class StateFolder:
    """The paths in the agent's state folder."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.certificates = root / "certificates"
        self.raft = root / "raft"
        self.raft_key = root / "raft-keys.json"
        self.worker = root / "worker"
        self.images = root / "images"
        self.router = root / "router"
        self.usage = root / "usage"
        self._state = root / "state.json"

    def load(self) -> SavedState | None:
        """The saved state, or None for a host outside any cluster. Raises StateError if damaged or too new."""
        try:
            data = self._state.read_bytes()
            self._check_readable(msgspec.json.decode(data, type=_Needs))
            return msgspec.json.decode(data, type=SavedState)
        except FileNotFoundError:
            return None
        except msgspec.MsgspecError as error:
            raise StateError(
                f"{self._state} cannot be read ({error}); restore it from a backup, or rename the folder "
                f"{self.root} to make this host forget its cluster"
            ) from None

    def _check_readable(self, needs: _Needs) -> None:
        if needs.format > FORMAT:
            raise StateError(
                f"{self._state} has format {needs.format}, but this agent reads only up to format {FORMAT}: "
                f"{levels.UPGRADE}"
            )
        if reason := levels.too_old(levels.CURRENT, needs.level):
            raise StateError(reason)

    def save(self, state: SavedState) -> None:
        content = {"format": FORMAT, **msgspec.structs.asdict(state)}
        write_vital(self._state, msgspec.json.format(msgspec.json.encode(content)))

    @property
    def has_log(self) -> bool:
        """Whether the raft folder contains any file."""
        return self.raft.is_dir() and any(self.raft.iterdir())

    def forget_raft(self) -> None:
        """Remove the log and its keys."""
        shutil.rmtree(self.raft, ignore_errors=True)
        self.raft_key.unlink(missing_ok=True)

    def forget(self) -> None:
        """Remove everything. state.json goes first, so that an interrupted removal still ends the membership."""
        self._state.unlink(missing_ok=True)
        self.forget_raft()
        for folder in (self.certificates, self.worker, self.images, self.router, self.usage):
            shutil.rmtree(folder, ignore_errors=True)
