"""Checks the request of a node whose certificate has expired, and which wants to keep its id.

TLS refuses such a certificate, so the node sends it in the body. It signs the new signing request with the old key, to
prove that it is that node. A join token shows that an operator wants it back: an old disk alone gives no access.
"""

from __future__ import annotations

from collections.abc import Callable

from swarm_agent.model.errors import Forbidden, InvalidArgument
from swarm_agent.model.host.management import ReadmissionRequest
from swarm_agent.model.objects import Cluster, Node
from swarm_agent.model.times import SECOND, parse_rfc3339
from swarm_agent.pki import authority
from swarm_agent.pki.authority import Identity
from swarm_agent.store.view import Reader


def readmitted(
    view: Reader, cluster: Cluster, asked: ReadmissionRequest, token_role: str, is_connected: Callable[[str], bool]
) -> Identity:
    """The names for the node's new certificate. Its role is the one in the store. Raises Forbidden, InvalidArgument."""
    try:
        is_ours = authority.trusted(asked.certificate, cluster.trust_bundle)
    except InvalidArgument:
        raise InvalidArgument("the expired certificate cannot be parsed") from None
    if not is_ours or (former := authority.identity_of_pem(asked.certificate)).cluster_id != cluster.id:
        raise Forbidden("the expired certificate is not from this cluster")
    if not authority.is_signature(asked.certificate, asked.proof, asked.csr.encode()):
        raise Forbidden("the request is not signed with the key of the expired certificate")
    node = view.get(Node, former.node_id)
    if node is None:
        raise Forbidden(
            f"node {former.node_id} was removed from the cluster; "
            f"run `docker --context swarm swarm leave --force` on its host, and "
            "join as a new node"
        )
    role = "manager" if node.raft_id else node.spec.role
    if role == "manager" and token_role != "manager":
        raise Forbidden(f"node {node.id} is a manager, so it needs the managers' join token; or demote it first")
    if is_connected(node.id) and _has_later_certificate(node, asked.certificate):
        raise Forbidden(
            f"node {node.id} is connected with a newer certificate, so this host is an old copy of it; "
            "run `docker --context swarm swarm leave --force` here, and join as a new node"
        )
    return Identity(node.id, role, cluster.id)


def _has_later_certificate(node: Node, certificate: str) -> bool:
    end = authority.validity(certificate)[1].timestamp()
    return bool(node.certified_until) and end < parse_rfc3339(node.certified_until) // SECOND
