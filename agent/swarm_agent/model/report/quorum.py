"""The loss of a quorum: what `swarm recover` asks of a host, what it stores, and what managers tell each other.

| call | what |
|---|---|
| GET /swarm-agent/v1/quorum | `QuorumReport`; it needs no quorum. With ?survey=1 the host also tries all nodes |
| POST /swarm-agent/v1/quorum | `QuorumRequest`: make this manager the only one, and store a `QuorumRecovery` |
| POST /swarm-agent/v1/quorum/survey | `QuorumRequest` on a worker: the `QuorumReport` for its state backup |
| DELETE /swarm-agent/v1/quorum | mark the recovery as finished |
"""

from __future__ import annotations

import enum

from swarm_agent.model.base import Object, always


class LostNode(Object, frozen=True):
    """A node that the user has declared lost. `manager_addr`: host:port, if it was a raft member."""

    id: str = always(str)
    hostname: str = always(str)
    addr: str = always(str)
    manager_addr: str = ""


class QuorumRecovery(Object, frozen=True):
    """The cluster's record of `swarm recover`. It also keeps the removed nodes and raft ids of earlier runs."""

    at: str = always(str)
    lost: list[LostNode] = always(list)
    managers: list[str] = always(list)  # the surviving nodes that become managers again
    dismissed: list[int] = always(list)  # the raft ids of the former managers; no id is used twice
    finished: bool = always(bool)


class QuorumRequest(Object, frozen=True):
    """`lost`: the ids of the nodes that are lost for good. A worker needs a state backup: its `path` on this host, and
    its `secret` in base64."""

    lost: list[str] = []
    path: str = ""
    secret: str = ""


class ManagerPosition(Object, frozen=True):
    """What a manager says about itself. Of two logs, the one with the greater (term, index) is newer."""

    raft_id: int = always(int)
    address: str = always(str)
    has_leader: bool = always(bool)
    term: int = always(int)  # of the log's last entry
    index: int = always(int)
    dismissed: list[int] = []  # these two are from its `QuorumRecovery`
    lost: list[str] = []


class Presence(enum.StrEnum):
    """What a survivor finds at a node's address."""

    UNTESTED = "untested"
    AGENT = "agent"  # an agent accepts connections
    MACHINE = "machine"  # a machine refuses them
    NOTHING = "nothing"


class ObservedNode(Object, frozen=True):
    """A node of this manager's state."""

    id: str = always(str)
    hostname: str = always(str)
    addr: str = always(str)
    votes: bool = always(bool)
    presence: Presence = always(lambda: Presence.UNTESTED)
    position: ManagerPosition | None = None


class VolumeAtRisk(Object, frozen=True):
    """A volume of a node without an agent, and the newest backup that the others can reach. `backup` may be ""."""

    name: str = always(str)
    node_id: str = always(str)
    backup: str = always(str)
    time: str = always(str)
    generation: int = always(int)
    number: int = always(int)
    dump: bool = always(bool)
    last_time: str = ""  # of its last backup, if that one is newer
    last_hosts: list[str] = []  # the lost hosts that have that one
    constraints: list[str] = []  # those of its services, if no survivor meets them
    mix: str = ""  # see SetChoice in manager/backups/sets.py
    note: str = ""


class QuorumReport(Object, frozen=True):
    """One host's view. A worker has a leader while it has a session. The fields from `position` on are a manager's."""

    state: str = always(str)  # /info's LocalNodeState
    error: str = always(str)
    error_kind: str = ""  # see swarm_client/rules/reasons.py
    node_id: str = always(str)
    cluster_id: str = always(str)
    address: str = always(str)  # host:port of its management plane, if it is or becomes a manager
    has_leader: bool = always(bool)
    position: ManagerPosition | None = None
    leaderless: float = 0.0  # seconds since it last knew a leader, or since its start
    changed_at: str = ""  # the last write to a node, service or volume
    nodes: list[ObservedNode] = []
    volumes: list[VolumeAtRisk] = []
    recovery: QuorumRecovery | None = None
    from_backup: bool = False  # these fields describe a state backup, and `changed_at` is its time
    access_keys: list[str] = []  # the names of those in the state backup
    forcing: bool = False  # a POST was interrupted, and must be repeated
