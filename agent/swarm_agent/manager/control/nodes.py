"""Nodes: change of role, availability and labels; removal."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from swarm_agent.manager.scheduler.mobility import to_spread
from swarm_agent.model import limits, times
from swarm_agent.model.errors import BadRequest, FailedPrecondition
from swarm_agent.model.host import reboots
from swarm_agent.model.image import build_labels
from swarm_agent.model.objects import Cluster, Node, Task, TaskStatus
from swarm_agent.model.routing.routes import LEAVING
from swarm_agent.model.specs import NodeSpec
from swarm_agent.model.states import TaskState
from swarm_agent.store.tx import Tx
from swarm_client.rules.label_rules import Place

from . import labels, routes
from .cluster import CERT_EXPIRY
from .lookup import find
from .volume_rules import check_removal

CERTIFICATE_GRACE = 7 * 24 * 3600 * times.SECOND
"""How long a certificate stays blacklisted after it expires, as in Swarm."""

REMOVED_TEXT = "Task belonged to a node that has been deleted"

ROLES = ("worker", "manager")
AVAILABILITIES = ("active", "pause", "drain")


def update_node(tx: Tx, term: str, version: int, spec: NodeSpec, *, can_remove: Callable[[str], bool]) -> Node:
    """Replace the node's spec. `can_remove(node id)` says whether the quorum survives without that manager. Raises
    OutOfSequence, FailedPrecondition for the last manager or a loss of quorum, NotFound, BadRequest."""
    if spec.role.lower() not in ROLES:
        raise BadRequest(f'invalid Role: "{spec.role}"')
    if spec.availability.lower() not in AVAILABILITIES:
        raise BadRequest(f'invalid Availability: "{spec.availability}"')
    spec = replace(spec, role=spec.role.lower(), availability=spec.availability.lower())
    node = find(tx, Node, term)
    limits.check_spec(spec, node.spec)
    labels.check_names(Place.NODE, spec.labels, node.spec.labels)
    labels.check_levels(tx, Place.NODE, spec.labels, node.spec.labels)
    routes.check_node(spec.labels, node.spec.labels)
    build_labels.check(spec.labels, node.spec.labels)
    if node.spec.role == "manager" and spec.role == "worker":
        managers = tx.find(Node, role="manager")
        if len(managers) == 1 and managers[0].id == node.id:
            raise FailedPrecondition("attempting to demote the last manager of the swarm")
        if not can_remove(node.id):
            raise FailedPrecondition("can't remove member from the raft: this would result in a loss of quorum")
    if reboots.LABEL in spec.labels and reboots.LABEL not in node.spec.labels:
        _check_no_other_reboot(tx)
    if spec.availability != node.spec.availability and reboots.LABEL in node.spec.labels:
        spec = _end_reboot(tx, node, spec)
    return tx.update(replace(node, spec=spec, version=node.version_read(version)))


def _check_no_other_reboot(tx: Tx) -> None:
    """Two users may each have found that the cluster can spare one host."""
    for other in tx.all(Node):
        if reboots.LABEL in other.spec.labels:
            raise FailedPrecondition(
                f"the reboot of {other.display_name} has not ended; wait for it, "
                "or see swarm host ls if it was interrupted"
            )


def _end_reboot(tx: Tx, node: Node, spec: NodeSpec) -> NodeSpec:
    """Any change of availability ends a reboot, so `docker node update` also cleans up after an interrupted one."""
    if reboots.is_rebooting(node) and spec.availability == "active":
        for service in to_spread(tx, node.id):
            tx.update(replace(service, rebalance=tx.now))
    kept = {name: value for name, value in spec.labels.items() if name != reboots.LABEL}
    if kept.get(LEAVING) == reboots.LEAVING_VALUE:
        del kept[LEAVING]
    return replace(spec, labels=kept)


def remove_node(
    tx: Tx, term: str, *, is_member: Callable[[str], bool], force: bool = False, with_tasks: bool = True
) -> None:
    """Remove a node that is down, or with `force` any worker; its certificate is refused from then on.

    `is_member(node id)` says whether the node is a raft member. The node's unfinished tasks become orphaned, which
    frees their addresses and unblocks their replacements. If they do not fit into one transaction, pass
    `with_tasks=False` and the dispatcher orphans them.
    Raises FailedPrecondition, NotFound, BadRequest (ambiguous).
    """
    node = find(tx, Node, term)
    if node.spec.role == "manager" and is_member(node.id):
        raise FailedPrecondition(
            f"node {node.id} is a cluster manager and is a member of the raft cluster. "
            "It must be demoted to worker before removal"
        )
    if not force and node.status.state == "ready":
        raise FailedPrecondition(f"node {node.id} is not down and can't be removed")
    check_removal(tx, node)
    for cluster in tx.all(Cluster):
        tx.update(replace(cluster, blacklisted=_blacklist(cluster, node.id, tx.now), gossip_exposed=True))
    for task in tx.find(Task, node_id=node.id) if with_tasks else ():
        if not task.status.state.is_terminal:
            status = TaskStatus(
                timestamp=tx.now,
                state=TaskState.ORPHANED,
                message=REMOVED_TEXT,
                container_status=task.status.container_status,
            )
            tx.update(replace(task, status=status))
    tx.delete(Node, node.id)


def _blacklist(cluster: Cluster, node_id: str, now: str) -> dict[str, str]:
    """The certificate blacklist with this node added and long-expired entries removed."""
    present = times.parse_rfc3339(now)
    cutoff = present - CERTIFICATE_GRACE
    kept = {id_: until for id_, until in cluster.blacklisted.items() if times.parse_rfc3339(until) > cutoff}
    # The node's certificate may have been issued under a longer expiry setting.
    expiry = max(cluster.spec.ca_config.node_cert_expiry, CERT_EXPIRY)
    return {**kept, node_id: times.rfc3339(present + expiry)}
