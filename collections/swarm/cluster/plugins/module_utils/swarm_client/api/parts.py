"""Returns the parts of the API's objects that are read most often. A part that is missing is empty."""

from __future__ import annotations

from typing import cast

from .schema import (
    AnswerCheck,
    Config,
    ConfigReference,
    ContainerSpec,
    Mount,
    NetworkResource,
    Node,
    Placement,
    PortConfig,
    RestartPolicy,
    Secret,
    SecretReference,
    Service,
    ServiceSpec,
    TaskSpec,
    VolumeOptions,
)


def labels_of(item: Service | Node | Secret | Config | NetworkResource | ServiceSpec) -> dict[str, str]:
    """Return an object's labels, from its spec or its top level."""
    spec = cast(Service, item).get("Spec") or cast(ServiceSpec, item)
    return spec.get("Labels") or {}


def spec_of(service: Service | None) -> ServiceSpec:
    return (service or {}).get("Spec") or {}


def template_of(spec: ServiceSpec | None) -> TaskSpec:
    return (spec or {}).get("TaskTemplate") or {}


def container_of(spec: ServiceSpec | None) -> ContainerSpec:
    return template_of(spec).get("ContainerSpec") or {}


def update_state_of(service: Service | None) -> str:
    """Return the state of a service's last update; "" if it has had none."""
    return ((service or {}).get("UpdateStatus") or {}).get("State", "")


def image_of(spec: ServiceSpec | None) -> str:
    return container_of(spec).get("Image") or ""


def replicas_of(spec: ServiceSpec | None) -> int | None:
    """Return the number of replicas; None in another mode."""
    return (((spec or {}).get("Mode") or {}).get("Replicated") or {}).get("Replicas")


def ports_of(spec: ServiceSpec | None) -> list[PortConfig]:
    return ((spec or {}).get("EndpointSpec") or {}).get("Ports") or []


def volume_options_of(mount: Mount) -> VolumeOptions:
    return mount.get("VolumeOptions") or {}


def file_name_of(reference: SecretReference | ConfigReference) -> str:
    return (reference.get("File") or {}).get("Name") or ""


def placement_of(spec: ServiceSpec | None) -> Placement:
    return template_of(spec).get("Placement") or {}


def hostname_of(node: Node) -> str:
    return node.get("Description", {}).get("Hostname", "")


def node_state_of(node: Node) -> str:
    return node.get("Status", {}).get("State", "")


def restart_policy_of(spec: ServiceSpec | None) -> RestartPolicy:
    return template_of(spec).get("RestartPolicy") or {}


def answer_check_of(service: Service | None) -> AnswerCheck:
    return (service or {}).get("AnswerCheck") or {}


def constraints_of(spec: ServiceSpec | None) -> list[str]:
    return placement_of(spec).get("Constraints") or []


def runs_as_job(spec: ServiceSpec) -> bool:
    return any(mode.endswith("Job") for mode in spec.get("Mode") or ())


def runs_globally(spec: ServiceSpec) -> bool:
    return any(mode.startswith("Global") for mode in spec.get("Mode") or ())
