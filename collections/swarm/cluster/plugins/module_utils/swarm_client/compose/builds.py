"""Translates `build` into the arguments of `docker build`, and a hash that shows when the image must be built again."""

from __future__ import annotations

import contextlib
import graphlib
import hashlib
import json
import os
import re
from dataclasses import dataclass, field, replace

from ..resources.service_values import image_name
from .build_context import OWN_DOCKERFILE, Context, find_mask, parse_ignore_rules
from .content import Content
from .nodes import Node
from .objects import Objects
from .placeholders import describe_placeholders
from .project import Project, add_default_context
from .request import CLUSTER, SHELL, read_local_file
from .shapes import is_url
from .variables import substitute_variables
from .yaml_text import decode_text

_OPTIONS = {"target": "--target", "network": "--network", "shm_size": "--shm-size"}
_LISTS = {"cache_from": "--cache-from", "no_cache_filter": "--no-cache-filter"}


@dataclass(frozen=True)
class Build:
    """One run of `docker build`. It reads `context` as an archive on standard input, unless the context is a URL.

    `environment` holds build secrets. `local` is a key that needs the user's machine during the build, if there is one.
    """

    digest: str
    arguments: list[str]
    context: Context | Content | None
    local: Node | None = field(default=None, compare=False)
    environment: dict[str, str] = field(default_factory=dict, repr=False)
    needs: tuple[str, ...] = ()  # the images that it starts from or copies from
    placeholders: tuple[tuple[str, str], ...] = ()  # the paths of its context that git has not fetched, with messages


def translate_build(service: Node, objects: Objects, digests: dict[str, str]) -> Build:
    """Translate a service's `build`. `digests` caches the digest of each context. Raises ComposeError."""
    build = add_default_context(service, objects.project.request.folder)["build"]
    environment: dict[str, str] = {}
    arguments = [*_list_arguments(build, objects), *_translate_secrets(build, objects, environment)]
    arguments += [f"--platform={service.get('platform')}"] if service["platform"] else []
    context, content, unfetched = None, "", dict[str, str]()
    if is_url(build.get("context")):
        arguments += [f"--file={build.get('dockerfile', 'Dockerfile')}", "--", build.get("context")]
    else:
        try:
            start = objects.project.request.folder
            unfetched = dict(describe_placeholders(build.get("context"), (), start))  # may explain a missing Dockerfile
            context = replace(_read_context(build), mask=find_mask(start))
            unfetched = dict(describe_placeholders(context.folder, context.paths, start))
            key = repr(context)
            content = digests[key] = digests.get(key) or context.compute_digest()
        except OSError as error:
            causes = [f"cannot read {error.filename}: {error.strerror}", *unfetched.values()]
            raise build.make_error("; ".join(causes)) from None
        except re.error as error:
            raise build.make_error(f".dockerignore has an invalid pattern: {error}") from None
        arguments += [f"--file={context.dockerfile}", "-"]
        _warn_about_secrets(service["build"], context, objects)
    digest = hashlib.sha256(json.dumps([content, arguments]).encode()).hexdigest()[:16]
    local = build["secrets"] or build["ssh"] or None
    return Build(
        digest, arguments, context, local, environment, _list_base_images(context, arguments), tuple(unfetched.items())
    )


def _warn_about_secrets(build: Node, context: Context, objects: Objects) -> None:
    relative = {os.path.relpath(file, context.folder) for file in _list_secret_files(objects.project)}
    if sent := ", ".join(sorted(relative.intersection(context.paths))):
        objects.findings.warn(build, f"the build can copy secrets into the image: {sent}; list them in .dockerignore")


def _list_secret_files(project: Project) -> list[str]:
    """Return the files of the project's secrets, and the env files that give a secret's variable a value."""
    secrets = [entry for _key, entry in project.document["secrets"].items()]
    files = [entry.get("file") for entry in secrets if entry["file"]]
    for source, variables in project.request.layers.items():
        if source not in (SHELL, CLUSTER) and any(variables.get(entry.get("environment")) for entry in secrets):
            files += [os.path.join(project.request.folder, name) for name in source.split(", ")]
    return files


def _list_base_images(context: Context | None, arguments: list[str]) -> tuple[str, ...]:
    text = context.recipe.decode("utf-8-sig", "replace") if context else ""
    values = {name: value.strip("\"'") for name, value in reversed(re.findall(r"(?im)^\s*ARG\s+(\w+)=(\S*)", text))}
    values.update(
        it.removeprefix("--build-arg=").partition("=")[::2] for it in arguments if it.startswith("--build-arg=")
    )
    stages = re.findall(r"(?im)^\s*FROM\s.*\sAS\s+(\S+)", text)
    names = [it.partition("=docker-image://")[2] for it in arguments if it.startswith("--build-context=")]
    for word in re.findall(r"(?im)(?:^\s*FROM\s+(?:--\S+\s+)*|^[^#\n]*[-,=]from=)([^\s,]+)", text):
        with contextlib.suppress(ValueError):  # the build reports it
            names.append(substitute_variables(word.strip("\"'"), values, lambda _name: None))
    return tuple(image_name(name) for name in names if name and name not in stages)


def include_base_digests(builds: dict[str, Build], services: Node) -> dict[str, Build]:
    """Return the builds, by image name, with digests that include those of their base images in the project."""
    bases = {name: [it for it in build.needs if builds.get(it, build) != build] for name, build in builds.items()}
    try:
        order = list(graphlib.TopologicalSorter(bases).static_order())
    except graphlib.CycleError as error:
        raise services.make_error(f"the images are built from each other: {' -> '.join(error.args[1])}") from None
    found: dict[str, Build] = {}
    for name in order:
        digests = [builds[name].digest, *(found[base].digest for base in bases[name])]
        digest = hashlib.sha256(json.dumps(digests).encode()).hexdigest()[:16] if bases[name] else digests[0]
        found[name] = replace(builds[name], digest=digest, needs=tuple(bases[name]))
    return found


def choose_image_name(name: str, service: Node, project: Project) -> str:
    """Return the name of a service's image. Raises ComposeError."""
    if service["image"]:
        return str(service.get("image"))
    if service["build"].value is not None:
        return f"{project.name}-{name}".lower()
    hint = "; a stack file builds no images, but mode: compose does" if project.request.stack_file else " or a build"
    raise service.make_error(f"the service needs an image{hint}")


def _read_context(build: Node) -> Context:
    folder = build.get("context")
    if build["dockerfile_inline"] and build["dockerfile"]:
        raise build["dockerfile"].make_error("a build cannot have both dockerfile and dockerfile_inline; remove one")
    path = os.path.normpath(os.path.join(folder, build.get("dockerfile") or "Dockerfile"))
    if not build["dockerfile"] and not os.path.exists(path) and os.path.exists(os.path.join(folder, "dockerfile")):
        path = os.path.join(folder, "dockerfile")
    recipe = build.get("dockerfile_inline", "").encode() or read_local_file(path)
    is_inside = path.startswith(os.path.join(folder, "")) and not build["dockerfile_inline"]
    ignore = next(filter(os.path.isfile, (f"{path}.dockerignore", os.path.join(folder, ".dockerignore"))), None)
    rules = parse_ignore_rules(decode_text(read_local_file(ignore), ignore)) if ignore else []
    name = os.path.relpath(path, folder) if is_inside else OWN_DOCKERFILE
    return Context(folder, name, recipe, rules, "" if build["dockerfile_inline"] else path)


def _list_arguments(build: Node, objects: Objects) -> list[str]:
    variables = objects.project.request.variables
    values = {name: variables.get(name) if node.value is None else node.value for name, node in build["args"].items()}
    found = [f"--build-arg={name}={value}" for name, value in sorted(values.items()) if value is not None]
    found += [f"--label={name}={node.value or ''}" for name, node in build["labels"].items()]
    found += [f"{option}={build.get(key)}" for key, option in _OPTIONS.items() if build[key]]
    found += [f"{option}={item.value}" for key, option in _LISTS.items() for item in build[key]]
    found += [f"--add-host={name}:{item.value}" for name, node in build["extra_hosts"].items() for item in node]
    found += [f"--ulimit={name}={node.get('soft')}:{node.get('hard')}" for name, node in build["ulimits"].items()]
    found += [option for key, option in (("no_cache", "--no-cache"), ("pull", "--pull")) if build[key]]
    for name, node in build["ssh"].items():
        path = os.path.join(objects.project.request.folder, os.path.expanduser(node.value or ""))
        found.append(f"--ssh={name}={path}" if node else f"--ssh={name}")
    for name, node in build["additional_contexts"].items():
        source, services = node.value or "", objects.project.document["services"]
        if source.startswith("service:") and services.has(other := source.removeprefix("service:")):
            source = f"docker-image://{choose_image_name(other, services[other], objects.project)}"
        if not is_url(source):
            raise node.make_error(
                "an additional context must be an image, a URL or an active service; move local files into the build "
                "context"
            )
        found.append(f"--build-context={name}={source}")
    return found


def _translate_secrets(build: Node, objects: Objects, environment: dict[str, str]) -> list[str]:
    found = []
    for item in build["secrets"]:
        entry = objects.find_declaration("secrets", item.get("source", ""), item)
        name = entry.get("environment")
        if not entry["file"] and name not in objects.project.request.variables:
            raise item.make_error(
                f"{name} is not set" if name else "a build secret needs a file or an environment variable"
            )
        if not entry["file"]:
            value = objects.project.request.variables[name]
            if not value:
                objects.findings.warn(
                    item,
                    f"{name} is empty, so a build gets an empty secret. Setting the variable later causes no "
                    "rebuild; that needs `no_cache: true` and --build",
                )
            if name in objects.project.request.stored:  # under its own name, it could steer the docker CLI
                name = f"SWARM_SECRET_{name}"
            environment[name] = value
        source = f"src={entry.get('file')}" if entry["file"] else f"env={name}"
        found.append(f"--secret=id={item.get('target') or item.get('source')},{source}")
    return found
