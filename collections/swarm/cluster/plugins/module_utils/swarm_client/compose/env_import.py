"""Reads an env file for `swarm env import` and swarm_env. A value that may be cut short is an error."""

from __future__ import annotations

from collections.abc import Mapping

from .nodes import ComposeError, Findings
from .services import SWARM_TEMPLATE
from .variables import entries_of, raw_env_file, substitute
from .yaml_text import decode


def imported(data: bytes, file: str, raw: bool, warnings: list[str]) -> dict[str, str]:
    """The values that Compose would read, but without this machine's environment. Raises ComposeError."""
    found = _raw(data, file) if raw else _as_compose(data, file, warnings)
    settings = [name for name in found if name.startswith("COMPOSE_")]
    if settings:
        warnings.append(
            f"{', '.join(settings)} is not stored: it is a setting of the machine that deploys. A machine without "
            f"{file} needs it in its environment."
        )
    if len(settings) == len(found):
        raise ComposeError(f"{file} has no variables to store")
    return {name: value for name, value in found.items() if name not in settings}


def _raw(data: bytes, file: str) -> dict[str, str]:
    for number, line in enumerate(decode(data, file).split("\n"), 1):
        if line.strip() and not line.lstrip().startswith("#") and "=" not in line:
            raise ComposeError(f"{file}:{number}: the line is not NAME=VALUE")
    return raw_env_file(data, file, {})


def _as_compose(data: bytes, file: str, warnings: list[str]) -> dict[str, str]:
    """What follows a $ may be the rest of a password, and a line without = may be a part of a key. Name neither."""
    found: dict[str, str] = {}
    findings = Findings()
    for line, name, template in entries_of(data, file):
        if template is None:
            findings.errors.append(f"{file}:{line}: the line is not NAME=VALUE")
            continue
        if name in found:
            warnings.append(f"{file}:{line}: {name} is set again, and this value counts")
        found[name] = _filled(f"{file}:{line}: {name}", template, found, findings)
    findings.stop_if_refused()
    warnings += findings.warnings
    return found


def _filled(place: str, template: str, earlier: Mapping[str, str], findings: Findings) -> str:
    def unset(_name: str) -> None:
        raise ValueError

    try:
        value = substitute(template, earlier, unset)
    except ValueError:
        findings.errors.append(
            f"{place}: a $ does not name a variable of an earlier line. If the $ is a part of the value, put the value "
            f"in single quotes, or import with --raw (raw in Ansible). If it means a variable of the project, move the "
            f"line to the service's environment in the compose file."
        )
        return ""
    if SWARM_TEMPLATE.search(value):
        findings.errors.append(
            f"{place}: a stored value is never a template, so tasks would get its braces. Move the line to the "
            f"service's environment in the compose file. To store it as text, import with --raw (raw in Ansible)."
        )
    if "$" in template.replace("$$", ""):
        findings.warnings.append(f"{place} is stored with its variables filled in, and will not follow them")
    return value
