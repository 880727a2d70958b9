"""Finds what a service would share with a service of another stack: a name on a network, or a path that both write.

That is what staging gets from production's files. It is refused only while it is new, so that stacks stay updatable.
No I/O.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from itertools import product

from ...api.answers import Json
from ...api.parts import labels_of, template_of, volume_options_of
from ...api.schema import NetworkResource, ServiceSpec
from ...resources.stack import NAMESPACE
from ...resources.stack_successors import is_system_path
from ...rules.findings import Finding, Kind, Severity
from ..changes import Plan
from ..data.storage import read_fixed_host
from ..desired import RUN_OF, Desired
from ..state import State, list_mounts
from .guard_gaps import check_guard_gaps

ALIAS = Kind(
    "alias", Severity.CONSENT, "NETWORK:NAME", "A DNS name would also lead to another stack.", flag="take_over"
)
PATH = Kind(
    "path", Severity.CONSENT, "the path", "A service of another stack writes to the same path.", flag="take_over"
)


def check_neighbours(desired: Desired, state: State, plan: Plan) -> Iterator[Finding]:
    """Yield the shared names and paths of a finished plan, and the routes that lead around a neighbour's guard."""
    others = _list_other_services(state)
    changes = plan.services
    specs = {
        short: changes[short].spec if short in changes else state.find_spec(short) or {} for short in desired.services
    }
    for name, entry in {entry["name"]: entry for entry in desired.networks.values()}.items():
        if name in state.networks:
            yield from _check_network(entry, specs, others, desired, state)
    for short, spec in specs.items():
        yield from _check_paths(short, spec, others, desired, state)
    yield from check_guard_gaps(desired, state, plan)


def check_restored_names(state: State, plan: Plan) -> Iterator[Finding]:
    """Refuse a rollback that gives two stacks the same alias on a network. Only warn if neither owns the network."""
    others = _list_other_services(state)
    for (name, network), (short, change) in product(state.networks.items(), plan.services.items()):
        new = _read_aliases(change.spec, network) - _read_aliases(state.find_spec(short), network)
        for other in others if new else ():
            if shared := new & _read_aliases(other, network):
                text = f"service {short}: {_describe_clash(name, min(shared), other['Name'])}"
                if labels_of(network).get(NAMESPACE) in (state.stack, labels_of(other)[NAMESPACE]):
                    remedy = "Take that service off the network, or deploy the files instead."
                    yield Finding(ALIAS, f"{name}:{min(shared)}", text, remedy, Severity.ERROR)
                else:
                    yield Finding(ALIAS, f"{name}:{min(shared)}", text).to_warning()


def _list_other_services(state: State) -> list[ServiceSpec]:
    others = [it for it in state.all_services if labels_of(it).get(NAMESPACE, state.stack) != state.stack]
    return [service["Spec"] for service in others if RUN_OF not in labels_of(service)]


def _describe_clash(network: str, name: str, services: str) -> str:
    return (
        f"on network {network}, the name {name} would also resolve to service {services}, and clients would reach "
        "either service."
    )


def find_unchecked_paths(desired: Desired, state: State, plan: Plan) -> Iterator[Finding]:
    """Yield a warning for each new writable path. An access key cannot check it against other stacks' services."""
    for short, change in plan.services.items():
        before = state.find_spec(short)
        for _server, path, _target in sorted(_list_writable_paths(change.spec) - _list_writable_paths(before)):
            text = f"an access key cannot check whether another stack writes to {path}"
            yield Finding(PATH, path, desired.prefix_place(short, "Mounts", text)).to_warning()


def _check_network(
    entry: Json, specs: dict[str, ServiceSpec], others: list[ServiceSpec], desired: Desired, state: State
) -> Iterator[Finding]:
    name, network = entry["name"], state.networks[entry["name"]]
    owner = labels_of(network).get(NAMESPACE, desired.name)
    is_borrowed = owner != desired.name and not entry["external"] and not desired.stack_file
    is_guarded = state.is_own(network) and not desired.stack_file
    if is_borrowed and not any(_read_aliases(state.find_spec(short), network) for short in specs):
        yield Finding(ALIAS, name, f"Network {name} belongs to stack {owner}. This stack joins it.", "", Severity.NOTE)
    for short, spec in specs.items():
        aliases = _read_aliases(spec, network)
        rivals = {other["Name"]: common for other in others if (common := aliases & _read_aliases(other, network))}
        if not rivals:
            continue
        shared, services = set().union(*rivals.values()), ", ".join(sorted(rivals))
        if (is_borrowed or is_guarded) and (new := shared - _read_aliases(state.find_spec(short), network)):
            remedy = "Rename one of the services, or remove the other service from the network."
            if is_borrowed:
                remedy = "Give the network another name. To join it anyway, declare it with external: true."
            for alias in sorted(new):
                fact = desired.prefix_place(short, "Networks", _describe_clash(name, alias, services))
                yield Finding(ALIAS, f"{name}:{alias}", fact, remedy, Severity.ERROR if is_borrowed else None)
        else:
            text = (
                f"on network {name}, the name {min(shared)} also resolves to service {services}. Clients there reach "
                f"either service, unless they use the name {desired.to_full_name(short)}."
            )
            yield Finding(ALIAS, f"{name}:{min(shared)}", desired.prefix_place(short, "Networks", text)).to_warning()


def _read_aliases(spec: ServiceSpec | None, network: NetworkResource) -> set[str]:
    joined = [it for it in template_of(spec).get("Networks") or [] if it.get("Target") == network["Id"]]
    return {alias for it in joined for alias in it.get("Aliases") or []}


def _check_paths(
    short: str, spec: ServiceSpec, others: list[ServiceSpec], desired: Desired, state: State
) -> Iterator[Finding]:
    """Refuse or warn if a service writes to the same path as a service of another stack.

    Different programs often share a folder on purpose, so they get one warning. A service of the same name is most
    likely the same program."""
    written, before = _list_writable_paths(spec), _list_writable_paths(state.find_spec(short))
    for other in others if written else ():
        is_twin = other["Name"] == f"{labels_of(other)[NAMESPACE]}_{short}"
        is_apart = len({read_fixed_host(spec), read_fixed_host(other)} - {""}) > 1
        for place in sorted(written & _list_writable_paths(other)):
            server, path, _target = place
            if (is_apart and not server) or (place in before and not is_twin):
                continue
            sharing = f"the service writes to {path}, as service {other['Name']} does"
            fact = desired.prefix_place(short, "Mounts", sharing)
            if is_twin and place not in before and not desired.stack_file:
                yield Finding(PATH, path, fact, "Give it another path.")
            else:
                yield Finding(PATH, path, fact).to_warning()


def _list_writable_paths(spec: ServiceSpec | None) -> set[tuple[str, str, str]]:
    """Return the server, path and target of each writable mount of a path. The server is "" for the task's host."""
    found = set()
    for mount in (it for it in list_mounts(spec) if not it.get("ReadOnly")):
        options = (volume_options_of(mount).get("DriverConfig") or {}).get("Options") or {}
        path = mount.get("Source", "") if mount.get("Type") == "bind" else options.get("device", "")
        if "/" not in path or is_system_path(path) or "{{" in path:
            continue
        addresses = [word for word in options.get("o", "").split(",") if word.startswith("addr=")]
        server = "".join(addresses) or ("" if path.startswith("/") and not path.startswith("//") else path)
        subpath = volume_options_of(mount).get("Subpath") or ""
        found.add((server, os.path.normpath(os.path.join(path, subpath)), mount["Target"].rstrip("/")))
    return found
