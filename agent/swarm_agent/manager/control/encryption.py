"""The cluster's encryption: who may ask for it, when it takes its next stage, and what each host really does (pure)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from swarm_agent.model.base import api_name
from swarm_agent.model.errors import FailedPrecondition, InvalidArgument
from swarm_agent.model.levels import V0_11
from swarm_agent.model.network.addresses import DEFAULT_DATA_PATH_PORT
from swarm_agent.model.network.encryption import LABEL, OFF, ON, can_encrypt, wants_encryption
from swarm_agent.model.objects import Cluster, Node
from swarm_agent.model.report.encryption_stages import EncryptionStage, HostEncryption
from swarm_agent.model.report.host_use import MEMBER
from swarm_agent.model.specs import SwarmSpec
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader
from swarm_client.rules.address_choice import is_public

from . import levels
from .levels import MAX_NAMES, format_names

REMEDY = "install the package wireguard-go, or use a kernel with WireGuard"
_DECLINE = "To accept clear text instead, run `swarm encryption off`"


# --- the setting ------------------------------------------------------------------------------------------------------


def check_value(labels: Mapping[str, str]) -> None:
    """Raises InvalidArgument."""
    if labels.get(LABEL, OFF) not in (ON, OFF):
        raise InvalidArgument(f"label {LABEL}: {labels[LABEL]!r:.100} is neither {ON} nor {OFF}")


def with_stored_setting(spec: SwarmSpec, stored: SwarmSpec) -> SwarmSpec:
    """Keep the setting if a client replaces the labels without naming it."""
    return replace(spec, labels={LABEL: stored.labels[LABEL], **spec.labels}) if LABEL in stored.labels else spec


def check_change(view: Reader, labels: Mapping[str, str], stored: Mapping[str, str]) -> None:
    """Raise FailedPrecondition if the labels turn encryption on while a host cannot encrypt."""
    if wants_encryption(labels) and not wants_encryption(stored) and (reason := _refusal(view.all(Node))):
        raise FailedPrecondition(reason)


def _refusal(nodes: Iterable[Node]) -> str:
    unable = sorted(node.display_name + _excuse(node) for node in nodes if not can_encrypt(node))
    return f"cannot turn encryption on, because {format_names(unable)} cannot encrypt: {REMEDY}" if unable else ""


def _excuse(node: Node) -> str:
    if node.status.state == "down":
        return " (down; or remove the node)"
    return "" if node.description.engine.plugins else " (its engine has not answered; try again)"


def check_joining(view: Reader, lacking: str) -> None:
    """Raise FailedPrecondition if the cluster needs WireGuard. `lacking`: why the joining host has none, or ""."""
    cluster = view.cluster() or Cluster()
    if lacking and (wants_encryption(cluster.spec.labels) or cluster.encryption.sends):
        raise FailedPrecondition(f"the cluster encrypts the traffic between its hosts, but {lacking:.300}: {REMEDY}")


def of_new_cluster(spec: SwarmSpec, address: str, lacking: str) -> SwarmSpec:
    """The spec of a new cluster whose first host has this data path address. Raises FailedPrecondition."""
    if lacking and wants_encryption(spec.labels):
        raise FailedPrecondition(f"cannot create an encrypted cluster, because {lacking}: {REMEDY}")
    # `docker swarm init` has no flag to decline encryption, so it must not fail. One host sends nothing to others.
    if LABEL in spec.labels or not is_public(address) or lacking:
        return spec
    return _turn_on(spec)


def _turn_on(spec: SwarmSpec) -> SwarmSpec:
    return replace(spec, labels={**spec.labels, LABEL: ON})


# --- public hosts -----------------------------------------------------------------------------------------------------


def _list_public_paths(nodes: Iterable[Node]) -> list[str]:
    """Return the public addresses that carry these nodes' container traffic."""
    addresses = (use.subnet.partition("/")[0] for node in nodes for use in node.host_uses if use.kind == MEMBER)
    return sorted(filter(is_public, addresses))


def _is_exposed(cluster: Cluster, nodes: Sequence[Node]) -> bool:
    """Return whether these hosts would send clear text over the internet, although nobody has chosen that."""
    is_declined = cluster.spec.labels.get(LABEL) == OFF
    return len(nodes) > 1 and not is_declined and not cluster.encryption.sends and bool(_list_public_paths(nodes))


def protect_public_hosts(view: Reader) -> Cluster | None:
    """Return the cluster with encryption turned on, if it has a public host, no setting, and hosts that can encrypt.

    That covers a host that has changed its address, and a cluster of an earlier release."""
    cluster, nodes = view.cluster(), view.all(Node)
    if cluster is None or LABEL in cluster.spec.labels or levels.current(view) < V0_11:
        return None
    is_due = _is_exposed(cluster, nodes) and all(map(can_encrypt, nodes))
    return replace(cluster, spec=_turn_on(cluster.spec)) if is_due else None


def is_join_exposed(view: Reader, joining: Node) -> bool:
    """Return whether this node must not join yet, because traffic would cross the internet in clear text."""
    return _is_exposed(view.cluster() or Cluster(), [*view.all(Node), joining])


def prepare_join(tx: Tx, joining: Node, lacking: str) -> None:
    """Turn encryption on if the join needs it. Raises FailedPrecondition if a host cannot encrypt."""
    check_joining(tx, lacking)
    cluster = tx.cluster()
    if cluster is None or wants_encryption(cluster.spec.labels) or not is_join_exposed(tx, joining):
        return
    reason = f"{lacking:.300}: {REMEDY}" if lacking else _refusal(tx.all(Node))
    if reason:
        raise FailedPrecondition(f"{_describe_need(tx, joining)}; {reason}. {_DECLINE}")
    tx.update(replace(cluster, spec=_turn_on(cluster.spec)))


def check_join_encrypted(view: Reader, joining: Node) -> None:
    """Raise FailedPrecondition if the join needs encryption, and the members do not encrypt yet."""
    if is_join_exposed(view, joining):
        told = report(view)
        reason = "; ".join(told.problems) or f"no confirmation from {format_names(told.waiting_for) or 'the leader'}"
        raise FailedPrecondition(
            f"{_describe_need(view, joining)}; encryption is still turning on ({reason}). "
            f"Join again when `swarm encryption` shows that it is on. {_DECLINE}"
        )


def _describe_need(view: Reader, joining: Node) -> str:
    public = format_names(_list_public_paths([*view.all(Node), joining]))
    return f"the cluster needs encryption before this host joins, because traffic to {public} crosses the internet"


# --- the stages -------------------------------------------------------------------------------------------------------


def goal_of(cluster: Cluster) -> EncryptionStage:
    return EncryptionStage.ON if wants_encryption(cluster.spec.labels) else EncryptionStage.OFF


def next_stage(cluster: Cluster, nodes: Sequence[Node]) -> EncryptionStage:
    """The stage that the hosts should be told now."""
    goal = goal_of(cluster)
    if cluster.encryption is goal or any(_holds_back(node, cluster.encryption, goal) for node in nodes):
        return cluster.encryption
    return cluster.encryption if _blocked(cluster, nodes) else cluster.encryption.towards(goal)


def _blocked(cluster: Cluster, nodes: Sequence[Node]) -> list[str]:
    """Who gets no answer in clear text from whom, before the last step to `off`.

    A host that is down or whose WireGuard fails does not count, because only that step may repair it.
    """
    if cluster.encryption is not EncryptionStage.PREPARED or goal_of(cluster) is not EncryptionStage.OFF:
        return []
    sound = [node for node in nodes if node.status.state != "down" and not _told(node).problem]
    names = {_address(node): node.display_name for node in sound}
    found = []
    for node in sound:
        if others := [names[address] for address in _told(node).unanswered if address in names]:
            found.append(f"{node.display_name} gets no answer in clear text from {', '.join(others)}")
    return found


def _told(node: Node) -> HostEncryption:
    return node.description.encryption or HostEncryption()


def _holds_back(node: Node, stage: EncryptionStage, goal: EncryptionStage) -> bool:
    """Whether the next stage would cut this host off. One that is down gets the current stage when it returns."""
    if node.status.state == "down":
        return False
    told = _told(node)
    if goal is EncryptionStage.OFF:  # a host whose WireGuard fails must not block the way out
        return told.stage.rank > stage.rank and not told.problem
    is_unproven = stage is EncryptionStage.PREPARED and bool(told.silent or told.problem)
    return told.stage.rank < stage.rank or is_unproven


# --- the report -------------------------------------------------------------------------------------------------------


class EncryptionOfNode(msgspec.Struct, frozen=True, rename=api_name):
    """`stage` is what the host last reported. It is "unknown" while the host is not ready."""

    id: str
    hostname: str
    address: str
    can_encrypt: bool
    stage: str
    driver: str


class EncryptionReport(msgspec.Struct, frozen=True, rename=api_name):
    """Body of GET /swarm-agent/v1/encryption."""

    setting: str  # on, off, or "" if nobody has chosen
    stage: EncryptionStage
    settled: bool  # all hosts that are not down do what the setting says
    nodes: list[EncryptionOfNode]
    waiting_for: list[str]  # the names of the other hosts
    problems: list[str]
    blocked: str  # which hosts do not reach each other yet, now that they send clear text again
    warning: str  # about clear text on public addresses
    refusal: str  # why encryption cannot be turned on


def report(view: Reader) -> EncryptionReport:
    """What the hosts have reported, beside the setting."""
    cluster, nodes = view.cluster() or Cluster(), sorted(view.all(Node), key=lambda it: it.display_name)
    goal, stage = goal_of(cluster), cluster.encryption
    entries = [_entry(node) for node in nodes]
    behind = [node for node, entry in zip(nodes, entries, strict=True) if entry.stage != stage]
    waiting = [node.display_name for node in behind if node.status.state != "down"]
    public = [f"{entry.hostname} ({entry.address})" for entry in entries if is_public(entry.address)]
    is_exposed = bool(public) and len(nodes) > 1 and goal is EncryptionStage.OFF
    blocked = "; ".join(_blocked(cluster, nodes)[:MAX_NAMES])
    exposure = f"containers' traffic crosses the internet in clear text to {format_names(public)}" if is_exposed else ""
    return EncryptionReport(
        setting=cluster.spec.labels.get(LABEL, ""),
        stage=stage,
        settled=stage is goal and not waiting,
        nodes=entries,
        waiting_for=waiting,
        problems=sorted(f"{trouble.text}: {trouble.reason}" for trouble in troubles(view)),
        blocked=f"{blocked}: {_opening(cluster.data_path_port or DEFAULT_DATA_PATH_PORT)}" if blocked else "",
        warning=exposure,
        refusal=_refusal(nodes) if goal is EncryptionStage.OFF else "",
    )


def _entry(node: Node) -> EncryptionOfNode:
    told = _told(node)
    stage = told.stage if node.status.state == "ready" else "unknown"
    return EncryptionOfNode(node.id, node.display_name, _address(node), can_encrypt(node), stage, told.driver)


class EncryptionTrouble(NamedTuple):
    """What is wrong on one host. `reason` has the cause or the remedy."""

    node_id: str
    hostname: str
    text: str
    reason: str


def troubles(view: Reader) -> Iterator[EncryptionTrouble]:
    """The hosts that must encrypt and cannot, and the ready ones that cannot reach another host through WireGuard."""
    cluster, nodes = view.cluster() or Cluster(), view.all(Node)
    port = (cluster.data_path_port or DEFAULT_DATA_PATH_PORT) + 1
    is_needed = LABEL not in cluster.spec.labels and _is_exposed(cluster, nodes)
    for node in nodes:
        told, name = node.description.encryption, node.display_name
        if is_needed and not can_encrypt(node):
            text = f"containers' traffic crosses the internet in clear text, because {name} cannot encrypt"
            yield EncryptionTrouble(node.id, name, text + _excuse(node), f"{REMEDY}. {_DECLINE}")
        if told is None or node.status.state != "ready":
            continue
        if told.problem:
            yield EncryptionTrouble(node.id, name, f"{name} cannot encrypt", told.problem)
        elif told.silent:
            names = {_address(other): other.display_name for other in nodes}
            others = ", ".join(names.get(address, address) for address in told.silent)
            yield EncryptionTrouble(node.id, name, f"{name} gets no answer from WireGuard on {others}", _opening(port))


def _opening(port: int) -> str:
    return f"open {port}/udp between them, also in the provider's firewall"


def _address(node: Node) -> str:
    """The node's address on the data path."""
    return next((use.subnet.partition("/")[0] for use in node.host_uses if use.kind == MEMBER), node.status.addr)
