"""Tells which hosts can run a service's image, before and after its build. No I/O.

A build is for the platform that `platform` or the option names, and else for its builder's own, so nothing is emulated
unasked. It then gets no --platform: BuildKit would put that name on the result even if the base image is for
another one.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from ...api.answers import Json
from ...resources.constraints import meets_constraints
from ...resources.patch import read
from ...resources.service import IMAGE, PLATFORMS, platforms_of
from ...resources.service_values import image_name
from ...resources.service_values import platforms as from_names
from ...rules.findings import Finding
from ..changes import NO_IMAGE, DeclareService, Plan
from ..desired import Desired, Options, Recipe
from ..state import State, list_mounts

CONSTRAINTS = "TaskTemplate.Placement.Constraints"
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
_ALSO_RUNS = {"amd64": "386"}


def parse_platform(name: str) -> Json:
    """Convert a name such as linux/arm64/v8 to the API's form of a platform."""
    return dict(zip(("OS", "Architecture"), name.split("/"), strict=False)) if name else {}


def read_node_platform(node: Json) -> Json:
    """Return a node's platform. What is unknown is empty."""
    return dict(read(node, "Description.Platform") or {})


def find_build_platforms(digest: str, desired: Desired, state: State) -> list[Json]:
    """Return the platform of a build's image, or the one that it will have."""
    built = state.built.get(digest)
    if built is None:
        return _to_spec_platforms(_read_requested_platform(desired.builds[digest]) or state.build_platform)
    specs = (service["Spec"] for service in state.services.values())  # only they know an image on another host
    running = (read(spec, PLATFORMS) for spec in specs if read(spec, IMAGE).endswith(f"@{built['Id']}"))
    return _to_spec_platforms({"OS": built.get("Os"), "Architecture": built.get("Architecture")}) or next(
        filter(None, running), []
    )


def suits_option(desired: Desired, state: State, digest: str, image: Json) -> bool:
    """Return whether an earlier build is for the platform that --platform asks for, if it asks for one."""
    wanted = desired.builds[digest].get("platform")
    return not wanted or find_build_platforms(
        digest, desired, replace(state, built={digest: image})
    ) == _to_spec_platforms(parse_platform(wanted))


def select_suited_nodes(nodes: list[Json], platforms: list[Json] | None) -> list[Json]:
    """Return the nodes that can run one of these platforms. What is unknown fits all."""
    return [node for node in nodes if not platforms or any(_can_run(read_node_platform(node), it) for it in platforms)]


def select_service_nodes(nodes: list[Json], short: str, desired: Desired, state: State) -> list[Json]:
    """Return the nodes that suit both a service's image and its `platform`."""
    declared = from_names(desired.services[short]["placement"]["platforms"] or [])
    return select_suited_nodes(select_suited_nodes(nodes, state.images[short].platforms), declared)


def describe_mismatch(spec: Json, offered: list[Json] | None, state: State) -> str:
    """Return why none of a service's hosts can run it; "" if one can. `offered` are the platforms of its image."""
    hosts = _list_candidates(spec, state)
    for platforms in (offered or [], read(spec, PLATFORMS) or []):
        if hosts and not select_suited_nodes(hosts, platforms):
            return (
                f"{image_name(read(spec, IMAGE))} is for {_format_platforms(platforms)}, but {_describe_nodes(hosts)}"
            )
        hosts = select_suited_nodes(hosts, platforms)
    return ""


def review_platforms(desired: Desired, state: State, options: Options, plan: Plan) -> Iterator[Finding]:
    """Refuse the services that no host can run, and note those that only some can."""
    for short, step in desired.steps.items():
        digest = step["build"]
        if digest and digest in state.built and not suits_option(desired, state, digest, state.built[digest]):
            fact = f"the builder has ignored the platform {desired.builds[digest]['platform']}"
            remedy = "Install Docker's plugin buildx, so that BuildKit builds it."
            yield Finding(
                NO_IMAGE, desired.services[short]["image"], desired.prefix_place(short, "Image", fact), remedy
            )
    for short, change in plan.services.items():
        if desired.stack_file or not _needs_a_host(change):
            continue
        digest, offered = desired.steps[short]["build"], state.images[short].platforms
        hosts = _list_candidates(change.spec, state)
        if problem := describe_mismatch(change.spec, offered if digest else None, state):
            fact = desired.prefix_place(short, "Image", problem)
            remedy = _advise_platform(short, hosts, desired, state, options.uses_key)
            yield Finding(NO_IMAGE, desired.services[short]["image"], fact, remedy)
            continue
        chosen = select_suited_nodes(
            select_suited_nodes(hosts, offered if digest else None), read(change.spec, PLATFORMS)
        )
        if others := [node for node in hosts if node not in chosen]:
            plan.notes.append(
                f"{change.name} runs only on {_format_platforms(list(map(read_node_platform, chosen)))}: "
                f"{_describe_nodes(others)}."
            )
        if (
            digest
            and digest not in state.built
            and not any(_can_run(state.build_platform, it) for it in offered or [{}])
        ):
            plan.notes.append(f"{change.name} is built under emulation, because its platform is not the builder's.")


def _advise_platform(short: str, hosts: list[Json], desired: Desired, state: State, uses_key: bool) -> str:
    digest, wanted = desired.steps[short]["build"], _format_platforms([read_node_platform(hosts[0])])
    declared = from_names(desired.services[short]["placement"]["platforms"] or [])
    if not digest or not select_suited_nodes(hosts, declared):
        return "Choose another image or platform, or other constraints."
    native = f"on a machine with {wanted}" if uses_key else f"with --builder {read(hosts[0], 'Description.Hostname')}"
    if "taken" in desired.builds[digest]:
        return f"Build it with `docker build --platform {wanted}`, or leave out --no-build."
    if "platform" in desired.builds[digest] and digest not in state.built:
        return f"Build it with --platform {wanted} (platform in Ansible)."
    if digest in state.built:
        return f"Its base image or its builder had another platform. Build it again with --pull, and {native}."
    return f"Build it {native}, or ask for emulation with --platform {wanted} (platform in Ansible)."


def _needs_a_host(change: DeclareService) -> bool:
    """Return whether a change places tasks anew. A service that stays where it is can always be updated."""
    present = read(change.current, "Spec")
    is_placed_anew = any(read(change.spec, path) != read(present, path) for path in (IMAGE, PLATFORMS, CONSTRAINTS))
    return is_placed_anew and read(change.spec, "Mode.Replicated.Replicas") != 0


def _list_candidates(spec: Json, state: State) -> list[Json]:
    """Return the nodes that a service's constraints and volumes leave it.

    A drained one counts only if all are drained."""
    sources = {mount.get("Source") for mount in list_mounts(spec)}
    owners = {volume["Hostname"] for volume in state.volumes if volume["Name"] in sources}
    nodes = [node for node in state.nodes if meets_constraints(node, read(spec, CONSTRAINTS) or [])]
    nodes = [node for node in nodes if read(node, "Description.Hostname") in owners] or nodes
    return [node for node in nodes if read(node, "Spec.Availability") != "drain"] or nodes


def _read_requested_platform(recipe: Recipe) -> Json:
    """Return the platform of a build that does not depend on the builder; empty for others."""
    names = (it.removeprefix("--platform=") for it in recipe["arguments"] if it.startswith("--platform="))
    return parse_platform(recipe["taken"]["platform"] if "taken" in recipe else next(names, ""))


def _to_spec_platforms(platform: Json) -> list[Json]:
    """Convert a platform to the list that a service's spec has."""
    return list(platforms_of({"Platforms": [{"os": platform.get("OS"), "architecture": _read_architecture(platform)}]}))


def _read_architecture(platform: Json) -> str:
    name = platform.get("Architecture") or ""
    return _ARCHITECTURES.get(name, name)


def _can_run(host: Json, image: Json) -> bool:
    machine, system = _read_architecture(host), host.get("OS")
    fits = not machine or _read_architecture(image) in ("", machine, _ALSO_RUNS.get(machine))
    return fits and (not system or (image.get("OS") or system) == system)


def _format_platforms(platforms: list[Json]) -> str:
    return ", ".join(dict.fromkeys(f"{it.get('OS', '')}/{_read_architecture(it)}" for it in platforms))


def _describe_nodes(nodes: list[Json]) -> str:
    """Return a text such as "a is linux/amd64, b and 2 more are linux/arm64"."""
    hosts: dict[str, list[str]] = {}
    for node in nodes:
        hosts.setdefault(_format_platforms([read_node_platform(node)]), []).append(
            str(read(node, "Description.Hostname"))
        )
    return ", ".join(
        f"{min(names)} and {len(names) - 1} more are {platform}" if names[1:] else f"{names[0]} is {platform}"
        for platform, names in hosts.items()
    )
