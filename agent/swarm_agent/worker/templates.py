"""Expands a task's templates like Swarm: env values, hostname, mounts, and templated secrets and configs.

The names in templates are swarmkit's (template/context.go).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from msgspec.structs import replace

from swarm_agent.model.objects import Node, Task
from swarm_agent.model.specs import ContainerSpec, Mount

from .go_format import GoStruct
from .go_functions import Function
from .gotemplate import TemplateError, expand


def context(task: Task, node: Node, hostname: str) -> dict[str, Any]:
    """The root value of a task's templates. `hostname` is used until the node's own description is known."""
    described = node.description
    platform = GoStruct(Architecture=described.platform.architecture, OS=described.platform.os)
    return GoStruct(
        Service=GoStruct(ID=task.service_id, Name=task.service_name, Labels=task.service_labels),
        Node=GoStruct(ID=task.node_id or node.id, Hostname=described.hostname or hostname, Platform=platform),
        Task=GoStruct(ID=task.id, Name=task.name, Slot=str(task.slot or task.node_id)),
    )


def expand_spec(spec: ContainerSpec, values: Mapping[str, Any]) -> ContainerSpec:
    """The spec with its templates expanded. Raises `TemplateError` saying which part failed."""

    def text(part: str, source: str) -> str:
        try:
            return expand(source, values)
        except TemplateError as error:
            raise TemplateError(f"expanding {part} failed: {error}") from None

    def expand_value(name: str, source: str) -> str:
        """The parser's error would quote a part of the value, and viewers can read a task's error."""
        try:
            return expand(source, values)
        except TemplateError:
            fault = f"the value of {name} has {{{{, but is no valid template for a task"
            raise TemplateError(f"expanding env failed: template: expansion: {fault}") from None

    variables = [entry.partition("=") for entry in spec.env]  # only the value of NAME=VALUE is a template
    env = [name + equals + expand_value(name, value) for name, equals, value in variables]
    mounts = [_expand_mount(mount, partial(text, "mounts")) for mount in spec.mounts]
    return replace(spec, env=env, mounts=mounts, hostname=text("hostname", spec.hostname))


def _expand_mount(mount: Mount, text: Callable[[str], str]) -> Mount:
    options = mount.volume_options
    if options is not None:
        driver = options.driver_config
        if driver is not None:
            driver = replace(driver, options={key: text(value) for key, value in driver.options.items()})
        labels = {key: text(value) for key, value in options.labels.items()}
        options = replace(options, labels=labels, driver_config=driver)
    return replace(mount, source=text(mount.source), target=text(mount.target), volume_options=options)


def payload_functions(
    env: list[str], secrets: Mapping[str, bytes], configs: Mapping[str, bytes]
) -> dict[str, Function]:
    """The extra functions of templated secrets and configs; the mappings are keyed by the target's name."""
    variables = dict(entry.partition("=")[::2] for entry in reversed(env) if "=" in entry)  # the first entry wins

    def get(kind: str, table: Mapping[str, bytes], target: str) -> str:
        if target not in table:
            raise TemplateError(f"{kind} target {target} not found")
        return table[target].decode()

    return {
        "secret": partial(get, "secret", secrets),
        "config": partial(get, "config", configs),
        "env": lambda name: variables.get(name, ""),
    }
