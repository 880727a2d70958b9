"""Request and response bodies of the HTTP calls that nodes make to managers outside the session."""

from __future__ import annotations

import msgspec

from swarm_agent.model.base import redacted_repr
from swarm_agent.model.levels import LOWEST
from swarm_agent.model.objects import Task
from swarm_agent.model.report.host_use import HostUse

ATTACH, BIND, DETACH = "/v1/attach", "/v1/attach/bind", "/v1/attach/release"
RUNTIME = "attachment"


class CertificateRequest(msgspec.Struct, frozen=True, kw_only=True):
    """Body of POST /v1/certificate."""

    token: str
    csr: str  # PEM
    availability: str = "active"
    hostname: str = ""
    level: int = LOWEST  # the agent's feature level
    host_uses: list[HostUse] = []
    cannot_encrypt: str = ""  # why the host has no WireGuard
    data_path: str = ""  # the address of its containers' traffic

    def __repr__(self) -> str:
        return redacted_repr(self)


class CertificateAnswer(msgspec.Struct, frozen=True):
    """The response to a new member: its identity and its certificate (PEM)."""

    node_id: str
    cluster_id: str
    role: str
    certificate: str


class RenewalRequest(msgspec.Struct, frozen=True, kw_only=True):
    """Body of POST /v1/renew."""

    csr: str  # PEM


class ReadmissionRequest(msgspec.Struct, frozen=True, kw_only=True):
    """Body of POST /v1/readmit."""

    token: str
    csr: str  # PEM
    certificate: str  # the expired one, PEM
    proof: bytes  # its key's signature of `csr`

    def __repr__(self) -> str:
        return redacted_repr(self)


class RaftJoin(msgspec.Struct, frozen=True, kw_only=True):
    """Body of POST /v1/raft/join and /v1/raft/move."""

    raft_id: int
    address: str  # host:port of the caller's management plane


class AttachRequest(msgspec.Struct, frozen=True):
    """Body of POST /v1/attach."""

    task_id: str  # a new id, chosen by the node
    network: str  # id, name or id prefix
    address: str = ""  # the IPv4 address that the container wants, if any


class AttachAnswer(msgspec.Struct, frozen=True):
    """The task, with its address."""

    task: Task


class BindRequest(msgspec.Struct, frozen=True):
    """Body of POST /v1/attach/bind and /v1/attach/release."""

    task_id: str
    container_id: str


def is_attachment(task: Task) -> bool:
    """Whether the task represents a plain container's attachment to a cluster network."""
    return task.spec.runtime == RUNTIME
