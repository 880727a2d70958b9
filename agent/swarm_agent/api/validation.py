"""POST /swarm-agent/v1/validate: tries a list of changes in their order, and stores nothing.

Each change goes through the same control function as the real request, and sees the changes before it. A service that
exists is updated. It may refer to networks, secrets and configs by name, because new ones have no ids yet.

With `?warnings=1`, the answer also has the warnings about the state after all changes.

The changes of an access key pass its rules too. Each privilege that it lacks is a rejection of its own.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from msgspec.structs import replace

from swarm_agent.access import previews, writes
from swarm_agent.access.calls import require_stack
from swarm_agent.access.ownership import Owners
from swarm_agent.access.reads import DryRun
from swarm_agent.manager.control import networks, routes, secrets, services, volume_defaults
from swarm_agent.manager.control.lookup import find
from swarm_agent.manager.orchestrator.tasks import new_task
from swarm_agent.manager.previews import opening
from swarm_agent.model import limits
from swarm_agent.model.base import Object, always
from swarm_agent.model.errors import BadRequest, ClusterError
from swarm_agent.model.objects import Config, Endpoint, Network, Node, Secret, Service
from swarm_agent.model.requests import NetworkCreateRequest
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.specs import ConfigSpec, SecretSpec, ServiceSpec
from swarm_agent.model.stack.access import Grant
from swarm_agent.model.stack.deployments import KeptBlob
from swarm_agent.model.stack.previews import PreviewRequest
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader
from swarm_agent.worker.engine_rules import Objection, objections
from swarm_client.rules.grants import ACCESS, LOST_GRANT, REJECTED
from swarm_client.rules.preview_names import name_set

from .context import Context
from .message import Response, json_response
from .objects import RNG, network_warnings, service_warnings


class Proposal(Object, frozen=True):
    """One change. It has one of these fields."""

    network: NetworkCreateRequest | None = None
    secret: SecretSpec | None = None
    config: ConfigSpec | None = None
    service: ServiceSpec | None = None
    remove_service: str = ""
    revive: KeptBlob | None = None


class Proposals(Object, frozen=True):
    changes: list[Proposal] = []
    preview: PreviewRequest | None = None  # its deployment first renews it, and gives it these host names


class Rejection(Object, frozen=True):
    """`change` is a position in the request. `part` is the field of the spec, if the cause is one field."""

    change: int = always(int)
    part: str = always(str)
    message: str = always(str)
    warning: bool = False  # the change would be accepted
    kind: str = always(lambda: REJECTED.name)
    grant: str = ""  # the KIND=VALUE that would allow the change


async def validate(context: Context) -> Response:
    """The rejections; none if all changes would be accepted."""
    proposals = context.request.json(Proposals)
    if len(proposals.changes) > limits.PROPOSALS.most:
        raise BadRequest(limits.refusal(limits.PROPOSALS, len(proposals.changes)))
    await context.store.read()
    return json_response(list_rejections(context, proposals, context.request.flag("warnings")))


def list_rejections(context: Context, proposals: Proposals, with_warnings: bool = False) -> list[Rejection]:
    changes, before = proposals.changes, context.store.view()
    grant = context.key.grant if context.key is not None else None
    unchanged, tx = context.store.draft(), context.store.draft()
    if proposals.preview is not None:
        if context.key is not None:
            require_stack(context.key, name_set(proposals.preview.project))
        opening.open_preview(tx, proposals.preview)
    found: list[Rejection] = []
    uncreated: set[str] = set()
    for position, change in enumerate(changes):
        reject = partial(Rejection, change=position)
        try:
            objected = _try_as(grant, tx, change, context.manager.gossip_port)
            problems = [reject(part=part, message=message) for part, message in objected]
        except writes.NotGranted as refused:
            # A service must not be advised to borrow what the project has tried to create.
            missing = [it for it in refused.missing if it.title not in uncreated]
            problems = [reject(part=it.part, message=it.refusal, kind=ACCESS.name, grant=it.grant) for it in missing]
        except ClusterError as error:
            problems = [reject(part=error.part, message=str(error))]
        uncreated.update(_list_created(change) if problems else ())
        found += dict.fromkeys(problems)
    if with_warnings:
        rejected = {rejection.change for rejection in found}
        accepted = {position: change for position, change in enumerate(changes) if position not in rejected}
        for position, text in _warnings(before, tx if grant is None else DryRun(grant, tx), accepted):
            found.append(Rejection(change=position, message=text, warning=True))
        if grant is not None and accepted:
            warn = partial(Rejection, change=max(accepted), warning=True)
            found += [warn(message=it, kind=LOST_GRANT.name) for it in writes.lost_privileges(grant, unchanged, tx)]
            found += [warn(message=it) for it in writes.list_lent_objects(grant, unchanged, tx)]
    return found


def _list_created(change: Proposal) -> list[str]:
    """Return the object that the change creates, as KIND=NAME."""
    objects = {"network": change.network, "secret": change.secret, "config": change.config}
    return [f"{kind}={it.name}" for kind, it in objects.items() if it is not None]


def _warnings(before: Reader, after: Reader, accepted: dict[int, Proposal]) -> Iterator[tuple[int, str]]:
    """Each warning with its change.

    The last change gets those about other services that lose their login service, or lack it and are in a stack that
    changes."""
    closed = routes.missing_authorizers(after)
    for position, change in accepted.items():
        if change.network is not None and (network := after.by_name(Network, change.network.name)):
            yield from ((position, text) for text in network_warnings(after, network))
        elif change.service is not None and (service := after.by_name(Service, change.service.name)):
            yield from ((position, text) for text in service_warnings(after, service) + closed.pop(service.id, []))
    closed_before = routes.missing_authorizers(before) if closed else {}
    stacks = {change.service.labels.get(STACK) for change in accepted.values() if change.service is not None} - {None}
    for service_id, texts in closed.items() if accepted else ():
        is_concerned = find(after, Service, service_id).spec.labels.get(STACK) in stacks
        known = () if is_concerned else closed_before.get(service_id, ())
        yield from ((max(accepted), text) for text in texts if text not in known)


def _try_as(grant: Grant | None, tx: Tx, change: Proposal, gossip_port: int) -> list[Objection]:
    if grant is None:
        return _try(tx, change, gossip_port)
    # The control functions would only say that another stack's secret or network does not exist.
    if (spec := change.service) is not None and spec.labels.get(STACK) in grant.stacks:
        stored = DryRun(grant, tx).by_name(Service, spec.name)
        limits.check_spec(spec, stored and stored.spec)  # it bounds the time of the rules
        labelled = volume_defaults.with_default(tx, spec, stored.spec if stored else None)
        wanted = replace(stored or Service(), spec=_omit_ids(tx, labelled))
        previews.check_write(tx, wanted, stored)  # no grant would help
        if missing := writes.missing_for(grant, Owners(tx), wanted, stored):
            raise writes.NotGranted(missing)
    return writes.transact(grant, tx, partial(_try, change=change, gossip_port=gossip_port))


def _omit_ids(view: Reader, spec: ServiceSpec) -> ServiceSpec:
    """Return the spec with only its own networks and what it names. A refusal must not reveal the name of an id."""

    def is_foreign_id(target: str) -> bool:
        network, stack = view.get(Network, target), spec.labels.get(STACK)
        if network and stack and network.spec.labels.get(STACK) == stack:
            return False
        return view.by_name(Network, target) is None and any(it.id.startswith(target) for it in view.all(Network))

    task, container = spec.task_template, spec.task_template.container_spec
    if container is not None:
        container = replace(
            container,
            secrets=[replace(it, secret_id="") for it in container.secrets],
            configs=[replace(it, config_id="") for it in container.configs],
        )
    named = [it for it in task.networks if not is_foreign_id(it.target)]
    return replace(spec, task_template=replace(task, container_spec=container, networks=named))


def _try(tx: Tx, change: Proposal, gossip_port: int) -> list[Objection]:
    if change.network is not None:
        networks.create_network(tx, change.network, RNG)
    elif change.secret is not None:
        secrets.create(tx, Secret, change.secret, RNG)
    elif change.config is not None:
        secrets.create(tx, Config, change.config, RNG)
    elif change.revive is not None:
        secrets.revive(tx, change.revive.id, change.revive.name)
    elif change.remove_service:
        services.remove_service(tx, change.remove_service)
    elif change.service is not None:
        service = _declare(tx, services.with_ids(tx, change.service), gossip_port)
        return list(objections(replace(new_task(service, "task", tx.now), slot=1), tx.all(Node)))
    else:
        raise BadRequest("a change needs one of Network, Secret, Config, Revive, Service and RemoveService")
    return []


def _declare(tx: Tx, spec: ServiceSpec, gossip_port: int) -> Service:
    old = tx.by_name(Service, spec.name)
    if old is None:
        return services.create_service(tx, spec, RNG, gossip_port=gossip_port)
    new = services.update_service(tx, old.id, old.version.index, spec, RNG, gossip_port=gossip_port)
    # The allocator would free the ports that it no longer declares.
    return new if new.spec.endpoint_spec == old.spec.endpoint_spec else tx.update(replace(new, endpoint=Endpoint()))
