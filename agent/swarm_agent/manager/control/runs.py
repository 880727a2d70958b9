"""Creates and starts runs (model/service/runs.py)."""

from __future__ import annotations

import random
import re

from msgspec.structs import replace

from swarm_agent.manager.predicates import is_running
from swarm_agent.model.errors import BadRequest, FailedPrecondition
from swarm_agent.model.ids import new_id
from swarm_agent.model.objects import Service, Task
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.service.extensions import DEPENDS_ON
from swarm_agent.model.service.runs import DETACHED, RUN_OF, RUN_STACK, RunRequest, is_run
from swarm_agent.model.specs import (
    Driver,
    EndpointSpec,
    HealthConfig,
    NetworkAttachmentConfig,
    Placement,
    Replicated,
    ReplicatedJob,
    RestartPolicy,
    ServiceMode,
    ServiceSpec,
    TaskSpec,
)
from swarm_agent.model.volume import volume_labels, volumes
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

from .lookup import find
from .services import create_service, require_manual_runs, with_ids

_IDENTITY = re.compile(r"\{\{\s*\.(Service\.Name|Task\.Slot)\s*\}\}")


def create(tx: Tx, request: RunRequest, rng: random.Random) -> tuple[Service, list[str]]:
    """The job, and what the user must know. Raises ClusterError."""
    service = find(tx, Service, request.service) if request.spec is None else _imagine_service(tx, request)
    require_manual_runs(service.spec)
    name, template = service.spec.name, _template(service, request)
    managed = _managed(tx, service, template)
    labels = {
        key: text for key, text in service.spec.labels.items() if key.startswith("swarm.task.") and key != DEPENDS_ON
    }
    labels |= {RUN_OF: name, RUN_STACK: service.spec.labels.get(STACK, ""), volume_labels.LABEL: volume_labels.LOCAL}
    labels |= {DETACHED: "true"} if request.detach else {}
    shares = request.share_volumes or service.spec.labels.get(volume_labels.LABEL) == volume_labels.SHARED
    written = {it.source for it in volume_labels.local_mounts(template) if not it.read_only}
    replicas = service.spec.mode.replicated.replicas if service.spec.mode.replicated else 0
    guarded = managed & written if replicas and not shares else set()
    if volume_labels.is_managed(service.spec.labels):
        labels[volume_labels.LABEL] = volume_labels.SHARED if shares or guarded else volume_labels.MANAGED
    template = _read_only(template, guarded) if managed else _beside_its_data(tx, service, template, request.slot)
    spec = ServiceSpec(
        name=f"{name[:50]}-run-{new_id(rng)[:8]}",
        labels=labels,
        task_template=template,
        mode=ServiceMode(replicated_job=ReplicatedJob()),
        endpoint_spec=EndpointSpec(mode="dnsrr"),
    )
    warnings = [f"volume {it} is read-only here, because {name} is its only writer" for it in sorted(guarded)]
    return create_service(tx, spec, rng, registry_auth=service.registry_auth), warnings


def _imagine_service(view: Reader, request: RunRequest) -> Service:
    """A tool under a profile has no task of its own, so the run is the only writer of its volumes."""
    spec = with_ids(view, request.spec or ServiceSpec())
    return Service(
        spec=replace(spec, mode=ServiceMode(replicated=Replicated(replicas=0))), registry_auth=request.registry_auth
    )


def _template(service: Service, request: RunRequest) -> TaskSpec:
    """Clients and proxies must not find it, so it lacks the ports, aliases, hostname and container's labels."""
    old = service.spec.task_template
    container = old.container
    slots = (service.spec.mode.replicated.replicas if service.spec.mode.replicated else 1) or request.slot
    if not 1 <= request.slot <= slots:
        raise BadRequest(f"service {service.spec.name} has no replica {request.slot}")

    def as_service(text: str) -> str:
        return _IDENTITY.sub(lambda found: str(request.slot) if found[1] == "Task.Slot" else service.spec.name, text)

    variables = [*map(as_service, container.env), *(it.replace("{{", '{{"{{"}}') for it in request.env)]
    command, args = container.command, request.args or container.args
    if request.entrypoint is not None:
        command, args = [*request.entrypoint, *request.args], []
        if not command:
            raise BadRequest("an empty entrypoint needs a command")
    container = replace(
        container,
        command=command,
        args=args,
        env=list({it.partition("=")[0]: it for it in variables}.values()),
        user=request.user or container.user,
        dir=request.dir or container.dir,
        tty=request.tty,
        open_stdin=request.stdin,
        hostname="",
        labels={key: text for key, text in container.labels.items() if key.startswith("swarm.task.")},
        healthcheck=HealthConfig(test=["NONE"]),
        mounts=[replace(it, source=as_service(it.source)) for it in container.mounts],
    )
    return replace(
        old,
        container_spec=container,
        networks=[NetworkAttachmentConfig(target=it.target) for it in old.networks or service.spec.networks],
        restart_policy=RestartPolicy(condition="none"),
        log_driver=old.log_driver if request.detach else Driver(name="none"),  # a dump must not fill the host's disk
    )


def _managed(view: Reader, service: Service, template: TaskSpec) -> set[str]:
    names = {it.source for it in volume_labels.local_mounts(template)}
    if volume_labels.is_managed(service.spec.labels):
        return names
    return {name for name in names if any(it.node_id for it in view.find(volumes.Volume, volume=name))}


def _read_only(template: TaskSpec, names: set[str]) -> TaskSpec:
    container = template.container
    mounts = [replace(it, read_only=True) if it.source in names else it for it in container.mounts]
    return replace(template, container_spec=replace(container, mounts=mounts))


def _beside_its_data(view: Reader, service: Service, template: TaskSpec, slot: int) -> TaskSpec:
    """A host's path or an unmanaged volume has other content on each host."""
    mounts = template.container.mounts
    tasks = [it for it in view.find(Task, service_id=service.id) if it.container_id]
    if not tasks or not any(it.source and it.type in ("", "bind", "volume") for it in mounts):
        return template
    model = max(tasks, key=lambda it: (it.slot == slot, is_running(it), it.created_at))
    placement = replace(template.placement or Placement(), constraints=[f"node.id=={model.node_id}"])
    return replace(template, placement=placement)


def renew(tx: Tx, term: str, *, start: bool) -> None:
    """Each write to the job shows that its client is alive. Raises NotFound, FailedPrecondition."""
    service = find(tx, Service, term)
    if not is_run(service) or (start and not tx.find(Task, service_id=service.id)):
        raise FailedPrecondition(f"service {service.spec.name} was not created by `swarm run`, or has no task")
    tx.update(replace(service, released=0) if start else service)
