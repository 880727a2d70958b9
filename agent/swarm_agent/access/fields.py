"""Each field of the specs that a key may write, classified. A field that is missing here cannot be set by any key."""

from __future__ import annotations

import dataclasses
from functools import partial
from typing import Any

import msgspec

from swarm_agent.model import specs
from swarm_agent.model.base import api_name
from swarm_agent.model.objects import Config, Network, Secret, Service
from swarm_agent.model.volume.project_folders import CONTENT
from swarm_client.rules.label_rules import Place

from . import borrowing, host, labels, references
from .host import Found
from .ownership import Checked, Owners, is_predictable, stack_of
from .privileges import NEVER, Privilege, never
from .rules import FREE, AccessRule, forbidden, privilege, reference

Declared = Service | Network | Secret | Config


def _mounts(subject: Checked, mounts: list[specs.Mount]) -> Found:
    for mount in mounts:
        kind = mount.type.lower() or "bind"
        if not is_predictable(mount.source):
            yield never(f"the source of the mount at {mount.target} is a template that can expand to any text")
        elif kind == "bind":
            yield from host.bind(mount)
        elif kind == CONTENT:
            yield from references.image(subject, mount.source)
        elif kind == "volume":
            of_driver = [] if borrowing.is_own_tmpfs(subject, mount) else list(host.volume_driver(mount))
            yield from (*of_driver, *host.subpath(subject, mount))
            yield from references.volume(subject, mount, has_driver=bool(of_driver)) if mount.source else ()
        elif kind == "tmpfs":
            yield from host.tmpfs_options(mount)
        else:
            yield never(f"the mount at {mount.target} has the type {kind}")


def _labels(place: Place) -> AccessRule:
    return reference(partial(labels.check, place))


def _fields(free: str = "", **others: AccessRule) -> dict[str, AccessRule]:
    return dict.fromkeys(free.split(), FREE) | others


def _all(rule: AccessRule, names: str) -> dict[str, AccessRule]:
    return dict.fromkeys(names.split(), rule)


FIELDS: dict[type, dict[str, AccessRule]] = {
    # Services.
    specs.ServiceSpec: _fields(
        "task_template mode update_config rollback_config endpoint_spec",
        networks=forbidden("the service names networks outside its task template"),  # those resolve later
        name=reference(),
        labels=_labels(Place.SERVICE),
    ),
    specs.ServiceMode: _fields("replicated global_ replicated_job global_job"),
    specs.Replicated: _fields("replicas"),
    specs.ReplicatedJob: _fields("max_concurrent total_completions"),
    specs.UpdateConfig: _fields("parallelism delay failure_action monitor max_failure_ratio order"),
    specs.EndpointSpec: _fields("mode", ports=privilege(references.ports)),
    specs.PortConfig: _fields("name target_port") | _all(privilege(), "protocol published_port publish_mode"),
    specs.NetworkAttachmentConfig: _fields(
        aliases=reference(), target=reference(references.network), driver_opts=privilege(host.network_options)
    ),
    # Tasks.
    specs.TaskSpec: _fields(
        "container_spec resources restart_policy placement force_update runtime",
        networks=reference(references.aliases),
        network_attachment_spec=forbidden("the service attaches a plain container"),
        log_driver=privilege(host.log_driver),
    ),
    specs.NetworkAttachmentSpec: _all(privilege(), "container_id"),
    specs.ResourceRequirements: _fields("limits reservations swap_bytes memory_swappiness"),
    specs.Limits: _fields("nano_cpus memory_bytes pids"),
    specs.Resources: _fields("nano_cpus memory_bytes", generic_resources=privilege(host.generic_resources)),
    specs.GenericResource: _all(privilege(), "named_resource_spec discrete_resource_spec"),
    specs.NamedGenericResource: _all(privilege(), "kind value"),
    specs.DiscreteGenericResource: _all(privilege(), "kind value"),
    specs.RestartPolicy: _fields("condition delay max_attempts window"),
    specs.Placement: _fields("constraints preferences max_replicas platforms"),
    specs.PlacementPreference: _fields("spread"),
    specs.SpreadOver: _fields("spread_descriptor"),
    specs.Platform: _fields("architecture os"),
    specs.Driver: _all(privilege(), "name options"),
    # Containers.
    specs.ContainerSpec: _fields(
        "command args hostname env dir user groups init stop_signal tty open_stdin read_only stop_grace_period "
        "healthcheck hosts dns_config isolation capability_drop",
        image=reference(references.image),
        labels=_labels(Place.TASK),
        privileges=privilege(host.security),
        mounts=privilege(_mounts),
        secrets=reference(references.secrets),
        configs=reference(references.configs),
        sysctls=privilege(host.sysctls),
        capability_add=privilege(host.capabilities),
        ulimits=privilege(host.ulimits),
        oom_score_adj=privilege(host.oom_score),
    ),
    specs.HealthConfig: _fields("test interval timeout start_period start_interval retries"),
    specs.DNSConfig: _fields("search options", nameservers=privilege(host.nameservers)),
    specs.Ulimit: _all(privilege(), "name hard soft"),
    specs.Privileges: _fields("no_new_privileges")
    | _all(privilege(), "credential_spec selinux_context seccomp app_armor"),
    specs.CredentialSpec: _all(privilege(), "config file registry"),
    specs.SELinuxContext: _all(privilege(), "disable user role type level"),
    specs.SeccompOpts: _all(privilege(), "mode profile"),
    specs.AppArmorOpts: _all(privilege(), "mode"),
    specs.SecretReference: _fields("file") | _all(reference(), "secret_id secret_name"),
    specs.ConfigReference: _fields("file runtime") | _all(reference(), "config_id config_name"),
    specs.FileTarget: _fields("name uid gid mode"),
    # Mounts.
    specs.Mount: _fields("target consistency bind_options volume_options tmpfs_options")
    | _all(privilege(), "type source read_only"),
    specs.BindOptions: _fields("non_recursive create_mountpoint read_only_force_recursive")
    | _all(privilege(), "propagation read_only_non_recursive"),
    specs.VolumeOptions: _fields("no_copy", labels=_labels(Place.MOUNT)) | _all(privilege(), "subpath driver_config"),
    specs.TmpfsOptions: _fields("size_bytes mode", options=privilege()),
    # Networks, secrets and configs.
    specs.NetworkSpec: _fields(
        "ipv6_enabled internal scope",
        name=reference(),
        labels=_labels(Place.NETWORK),
        driver_configuration=privilege(host.network_driver),
        attachable=privilege(host.attachable),
        ingress=forbidden("the network is the ingress network"),
        ipam_options=privilege(host.addresses),
    ),
    specs.IPAMOptions: _all(privilege(), "driver configs"),
    specs.IPAMConfig: _fields("range gateway auxiliary_addresses", subnet=privilege()),
    specs.SecretSpec: _fields(
        "data",
        name=reference(),
        labels=_labels(Place.SECRET),
        driver=forbidden("the secret has a driver"),
        templating=privilege(host.templating),
    ),
    specs.ConfigSpec: _fields(
        "data", name=reference(), labels=_labels(Place.SECRET), templating=privilege(host.templating)
    ),
}
"""The fields of a nested struct have their own rules, even if the field that holds it is free."""

_PARTS = ("mounts", "networks")  # a refusal names these, and not a field inside them


def _walk(subject: Checked, value: Any, part: str = "") -> Found:
    if isinstance(value, list):
        yield from (found for item in value for found in _walk(subject, item, part))
    if not isinstance(value, msgspec.Struct):
        return
    for name in value.__struct_fields__:
        if not (given := getattr(value, name)):
            continue
        rule = FIELDS.get(type(value), {}).get(name) or forbidden(f"the spec sets {api_name(name)}")
        needed = list(rule.check(subject, given)) if rule.check is not None else []
        for found in needed:
            yield dataclasses.replace(found, part=part or found.part or api_name(name))
        if any(found.kind == NEVER for found in needed):
            continue  # a refusal of its content could give the name that belongs to an id
        yield from _walk(subject, given, part or (api_name(name) if name in _PARTS else ""))


def privileges(owners: Owners, obj: Declared) -> list[Privilege]:
    """All that the object needs beyond its own stack."""
    subject = Checked(owners, stack_of(owners.reader, obj), obj.spec.name)
    if isinstance(obj, Service):
        subject = subject._replace(service=obj.spec)
    return [*references.own_name(subject, type(obj)), *_walk(subject, obj.spec)]
