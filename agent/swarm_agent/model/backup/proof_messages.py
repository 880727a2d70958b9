"""What the leader and a host tell each other about the proofs of backups."""

from __future__ import annotations

import msgspec

from swarm_agent.model.message import SessionMessage
from swarm_agent.model.objects import Config, Node, Secret, Task

from .backup_messages import Part
from .proofs import ProofPhase, ProofVerdict


class ServiceCopy(msgspec.Struct, frozen=True, kw_only=True):
    """The service that starts on the restored files. `task` is never stored, and has the proof's id."""

    task: Task
    node: Node  # for templates
    secrets: list[Secret] = []
    configs: list[Config] = []
    command: str = ""
    within: int = 0  # see ProofPlan
    earlier: ProofVerdict | None = None  # of the last success, if the service has not changed since


class ProofOrder(msgspec.Struct, frozen=True, kw_only=True):
    """Each part is like that of a restore."""

    id: str
    parts: list[Part]
    copy: ServiceCopy | None = msgspec.field(default=None, name="trial")
    spare: int = 0  # bytes that must stay free for the host's next backup


class ProofOrders(SessionMessage, frozen=True, tag="proof-orders"):
    """All proofs of a host. It ends the others."""

    orders: list[ProofOrder] = []


class ProofResult(msgspec.Struct, frozen=True):
    """See `ProofOutcome`."""

    verdict: ProofVerdict
    reason: str = ""
    output: str = ""
    restore_seconds: dict[str, float] = {}  # by volume id
    repairs: list[str] = []
    volume_id: str = ""  # the only volume that a failure is about


class ProofProgress(msgspec.Struct, frozen=True):
    id: str
    phase: ProofPhase = ProofPhase.CHECKING
    result: ProofResult | None = None


class ProofReport(SessionMessage, frozen=True, tag="proof-report"):
    proofs: list[ProofProgress] = []
