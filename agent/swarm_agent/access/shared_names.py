"""Finds the aliases that services of two stacks have on one network. DNS answers with both, so clients reach either."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from swarm_agent.model.objects import Network, Service
from swarm_agent.model.service.extensions import COMPOSE
from swarm_agent.model.service.runs import stack_in
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.model.stack.deployments import KeptService
from swarm_agent.store.view import Reader

from .host import Found
from .ownership import Checked, stack_of
from .privileges import BY_ADMINISTRATOR, Privilege


class NameClash(NamedTuple):
    network: Network
    name: str
    rival: ServiceSpec


def find_clashes(reader: Reader, spec: ServiceSpec, *, with_kept: bool = False) -> Iterator[NameClash]:
    """Yield each alias of the service that a service outside its stack answers to. A plan's targets may be names.

    `with_kept` adds the services that a rollback of the network's own stack can bring back."""
    for target in dict.fromkeys(it.target for it in spec.task_template.networks if it.aliases):
        network = reader.get(Network, target) or reader.by_name(Network, target)
        if network is None:
            continue
        aliases = _read_aliases(spec, network)
        rivals = [it.spec for it in reader.find(Service, network_id=network.id)]
        if with_kept and (owner := stack_of(reader, network)) not in ("", stack_in(spec.labels)):
            kept = (it.spec for it in reader.all(KeptService) if network.id in it.networks)
            rivals += [it for it in kept if stack_in(it.labels) == owner]
        for rival in rivals:
            if stack_in(rival.labels) != stack_in(spec.labels):
                shared = aliases & {rival.name.lower(), *_read_aliases(rival, network)}
                yield from (NameClash(network, name, rival) for name in sorted(shared))


def _read_aliases(spec: ServiceSpec, network: Network) -> set[str]:
    """Return the aliases in their shortest form: db also answers to tasks.db and db.NETWORK."""
    attachments = spec.task_template.networks or spec.networks
    joined = [it for it in attachments if it.target in (network.id, network.spec.name)]
    aliases = [alias.lower().rstrip(".") for attachment in joined for alias in attachment.aliases]
    return {alias.removeprefix("tasks.").removesuffix(f".{network.spec.name.lower()}") for alias in aliases}


def check_aliases(subject: Checked) -> Found:
    """Yield a privilege for each clash. No grant lets a guest answer to the names of the network's own stack."""
    reader = subject.owners.reader
    for network, name, rival in find_clashes(reader, subject.service, with_kept=True):
        value, owner = f"{network.spec.name.lower()}/{name}", stack_in(rival.labels)
        cause = f"on network {network.spec.name}, the name {name} is taken, and clients would reach either service"
        if owner and owner == stack_of(reader, network):
            remedy = "Remove the network's `name` and `external`, or rename the service or the alias"
            yield Privilege(BY_ADMINISTRATOR, f"the alias {value}", f"{cause}. {remedy}", owner=owner)
        elif subject.stack == stack_of(reader, network):
            remedy = (
                "Rename the service or the alias, or ask an administrator to remove the other service from the network"
            )
            yield Privilege(BY_ADMINISTRATOR, f"the alias {value}", f"{cause}. {remedy}", owner=owner)
        else:
            yield Privilege("alias", value, cause, owner=owner)


def list_warnings(reader: Reader, spec: ServiceSpec) -> list[str]:
    """Return the clashes as warnings. About other stacks, `swarm deploy` has its own, with lines."""
    return [
        f"on network {network.spec.name}, the name {name} means both {spec.name} and {rival.name}; clients reach either"
        for network, name, rival in find_clashes(reader, spec)
        if COMPOSE not in spec.labels or not stack_in(rival.labels)
    ]
