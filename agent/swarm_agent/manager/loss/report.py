"""Collects the findings of each host, and sums them up in one line."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from msgspec.structs import replace

from swarm_agent.access import previews
from swarm_agent.manager.backups import offsite
from swarm_agent.manager.predicates import node_is_lost
from swarm_agent.manager.volumes.records import usage
from swarm_agent.model.host.losses import BAD, OK, SEVERITIES, WARNING, HostLoss, LossFinding, LossReport
from swarm_agent.model.objects import Node, Service, Stored
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.view import Tables
from swarm_client.rules.words import format_count, join_names

from . import data, memory, names, services
from .recovery_advice import commands
from .simulation import LossSimulation, copy_of, simulate

_KINDS = ("quorum", "volume", "state", "service", "memory", "image", "folder", "name")

Addresses = Mapping[str, Collection[str]]


def is_of(stack: str, service: Service) -> bool:
    return stack in ("", service.spec.labels.get(STACK))


def predict(
    objects: Sequence[Stored],
    addresses: Addresses,
    now: int,
    *,
    only: Node | None = None,
    stack: str = "",
    measured: memory.Measured | None = None,
    has_time: Callable[[], bool] = lambda: True,
) -> LossReport:
    """Simulate the loss of one node, or of each that is up. With `stack`, keep only the findings about that stack."""
    tables = copy_of(objects)
    view = tables.view()
    nodes = [only] if only else [node for node in view.all(Node) if not node_is_lost(node)]
    nodes.sort(key=lambda node: (node.manager_status is None, not view.find(Volume, node_id=node.id)))
    users, hosts = usage(view), list[HostLoss]()
    for node in nodes:
        run = simulate(tables, [node], now)
        hosts.append(_loss(run, users, addresses, stack, measured or {}))
        if not has_time():
            break
    hosts.sort(key=lambda host: (_rank_host(host), host.hostname))
    unchecked, worst = len(nodes) - len(hosts), hosts[0].severity if hosts else WARNING
    summary = _summary(hosts, stack, is_all=only is None and not unchecked)
    if unchecked:
        summary += f"; {format_count(unchecked, 'host was', 'hosts were')} not checked"
        worst = min(worst, WARNING, key=SEVERITIES.index)
    return LossReport(worst, summary, hosts, unchecked, only is None and _lacks_offsite_copy(tables, users, now))


def predict_together(
    objects: Sequence[Stored],
    addresses: Addresses,
    now: int,
    nodes: Sequence[Node],
    measured: memory.Measured | None = None,
) -> LossReport:
    """Simulate the loss of these nodes at one time."""
    tables = copy_of(objects)
    run = simulate(tables, nodes, now, jointly=True)
    loss = _loss(run, usage(tables.view()), addresses, "", measured or {})
    if run.is_total:
        loss = replace(loss, hostname="all hosts")
    return LossReport(loss.severity, _summary([loss], "", is_all=False), [loss], 0)


def _loss(
    run: LossSimulation, users: Mapping[str, list[Service]], addresses: Addresses, stack: str, measured: memory.Measured
) -> HostLoss:
    found = sorted([*_findings(run, users, addresses, stack), *memory.findings(run, measured, stack)], key=_rank)
    return HostLoss(",".join(sorted(run.ids)), run.host, found[0].severity if found else OK, found, commands(run))


def _lacks_offsite_copy(tables: Tables, users: Mapping[str, list[Service]], now: int) -> bool:
    """Whether the cluster has volumes, the off-site copy is off, and no other repository keeps them and the state."""
    view = tables.view()
    if offsite.get_setting(view) is not None:
        return False
    found = list(_findings(simulate(tables, view.all(Node), now, jointly=True), users, {}, ""))
    has_data = any(one.kind == "volume" for one in found)
    return has_data and any(one.severity == BAD and one.kind in ("volume", "state") for one in found)


def _rank(finding: LossFinding) -> tuple[int, int, str]:
    return SEVERITIES.index(finding.severity), _KINDS.index(finding.kind), finding.name


def _rank_host(host: HostLoss) -> tuple[int, int]:
    return _rank(host.findings[0])[:2] if host.findings else (len(SEVERITIES), 0)


def _findings(
    run: LossSimulation, users: Mapping[str, list[Service]], addresses: Addresses, stack: str
) -> Iterator[LossFinding]:
    if not stack:
        yield from data.of_managers(run)
    for service in run.before.all(Service):
        if is_of(stack, service) and not previews.find_owner(run.before, service):
            yield from services.findings(run, service)
            yield from data.unmanaged(run, service)
    for volume in (it for it in run.before.all(Volume) if not previews.find_owner(run.before, it)):
        using = users.get(volume.name, [])
        if volume.node_id in run.ids and (not stack or any(is_of(stack, one) for one in using)):
            yield data.of_volume(run, volume, using)
    if not run.is_total:
        yield from names.findings(run, addresses)


def _summary(hosts: Sequence[HostLoss], stack: str, *, is_all: bool) -> str:
    if not hosts:
        return "No host is up"
    first, *others = (host for host in hosts if host.severity == hosts[0].severity)
    if first.severity == OK:
        which = "any one host" if is_all else "any checked host" if others else first.hostname
        return f"{f'Stack {stack}' if stack else 'The cluster'} copes with the loss of {which}"
    costs = dict.fromkeys(one.cost for one in first.findings if one.severity == first.severity)
    more = f"; {format_count(len(others), 'other host has', 'other hosts have')} such findings too" if others else ""
    return f"Losing {first.hostname} would cost {join_names(list(costs))}{more}"
