"""Holds the labels of each new or changed object against the table (model/label/label_table.py).

Older releases stored labels that have no effect. Such an object must stay updatable and able to roll back, so a label
is refused only if the cluster does not have it on that object yet, with that value. A service gets a warning instead.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import islice
from typing import NamedTuple

from swarm_agent.model.errors import InvalidArgument, concerning
from swarm_agent.model.objects import Service
from swarm_agent.model.requests import NetworkCreateRequest
from swarm_agent.model.service.runs import RUN_OF
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.model.stack.deployments import KeptService
from swarm_agent.store.view import Reader
from swarm_client.rules.label_rules import IGNORED, Place, Verdict
from swarm_client.rules.label_table import TABLE

from . import levels

MOST_WARNINGS = 20  # for one object


class _Given(NamedTuple):
    place: Place
    name: str
    value: str


def check_names(place: Place, labels: Mapping[str, str], stored: Mapping[str, str] | None = None) -> None:
    """Raise InvalidArgument for a label that would have no effect. `stored`: the labels that these replace."""
    _refuse(_in(place, labels), _in(place, stored or {}))


def check_levels(view: Reader, place: Place, labels: Mapping[str, str], stored: Mapping[str, str]) -> None:
    """Raise FailedPrecondition for a new label that some agents are too old for."""
    _require_levels(view, _in(place, labels), _in(place, stored))


def check_network(view: Reader, request: NetworkCreateRequest) -> None:
    """Raise InvalidArgument. The rollback of a stack may bring a removed network back."""
    kept = (it for service in view.all(KeptService) for it in service.networks.values() if it.name == request.name)
    _refuse(_in(Place.NETWORK, request.labels), (label for it in kept for label in _in(Place.NETWORK, it.labels)))


def check_service_names(view: Reader, spec: ServiceSpec) -> None:
    """Raise InvalidArgument for a label of the service, its containers or its mounts that would have no effect."""
    _refuse(_without_copies(spec), (label for earlier in _earlier(view, spec) for label in _of_service(earlier)))


@concerning("Labels")
def check_service_levels(view: Reader, spec: ServiceSpec, stored: ServiceSpec | None = None) -> None:
    """Raise FailedPrecondition for a new label of the service or its mounts that some agents are too old for."""
    _require_levels(view, _of_service(spec), _of_service(stored) if stored is not None else ())


def warnings(place: Place, labels: Mapping[str, str]) -> list[str]:
    """What the client that has set these labels should be told."""
    return _warnings(_in(place, labels))


def service_warnings(spec: ServiceSpec) -> list[str]:
    """What the client that has declared this service should be told."""
    return _warnings(_without_copies(spec))


def _in(place: Place, labels: Mapping[str, str]) -> Iterator[_Given]:
    return (_Given(place, name, value) for name, value in labels.items())


def _of_service(spec: ServiceSpec) -> Iterator[_Given]:
    container = spec.task_template.container
    yield from _in(Place.SERVICE, spec.labels)
    yield from _in(Place.TASK, container.labels)
    for mount in container.mounts:
        if mount.volume_options is not None:
            yield from _in(Place.MOUNT, mount.volume_options.labels)


def _without_copies(spec: ServiceSpec) -> Iterator[_Given]:
    """A copy of the service's own label on its containers misleads nobody."""
    return (it for it in _of_service(spec) if it.place is not Place.TASK or spec.labels.get(it.name) != it.value)


def _earlier(view: Reader, spec: ServiceSpec) -> Iterator[ServiceSpec]:
    """The stored specs that this one may come from: by an update, a rollback, or as a run of a service."""
    for name in filter(None, (spec.name, spec.labels.get(RUN_OF))):
        if (service := view.by_name(Service, name)) is not None:
            yield from filter(None, (service.spec, service.previous_spec))
    yield from (kept.spec for kept in view.all(KeptService) if kept.spec.name == spec.name)


def _verdicts(labels: Iterable[_Given]) -> Iterator[tuple[_Given, Verdict]]:
    for label in labels:
        if (verdict := TABLE.judge(label.name, label.place)) is not None:
            yield label, verdict


def _refuse(labels: Iterable[_Given], stored: Iterable[_Given]) -> None:
    """`stored` is read only if a label is wrong."""
    wrong = {label: verdict.text for label, verdict in _verdicts(labels) if verdict.is_refusal}
    for label in stored if wrong else ():
        wrong.pop(label, None)
    for label, text in wrong.items():
        with concerning("Mounts" if label.place is Place.MOUNT else "Labels"):
            raise InvalidArgument(text)


def _require_levels(view: Reader, labels: Iterable[_Given], stored: Iterable[_Given]) -> None:
    unchanged = set(stored)
    for label in labels:
        if label not in unchanged and (row := TABLE.find(label.name, label.place)) is not None:
            levels.require(view, row.level, f"the label {label.name:.100}")


def _warnings(labels: Iterable[_Given]) -> list[str]:
    return [IGNORED + verdict.text for _label, verdict in islice(_verdicts(labels), MOST_WARNINGS)]
