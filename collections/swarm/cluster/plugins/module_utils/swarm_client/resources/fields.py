"""Derives a module's argument spec, documentation and spec paths from one table of options.

A `Field` holds an option's name, description and accepted values. Its optional `path` locates the value in an API
object. A table of fields yields `argument_spec` for AnsibleModule, `documentation` for a documentation fragment, and
`options` for `patch.plan`, so the three always agree.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from .patch import Option, same


@dataclass(frozen=True)
class Field:
    """One option. `empty` is the value that the server assumes if `path` is unset. `default` is the module's default.

    A dict whose `fields` have paths is a group, and each field is a separate option ("update_config.delay"). A list of
    dicts has its own path, and its `fields` describe one item.
    """

    name: str
    describe: str
    type: str = "str"
    path: str = ""
    to_api: Callable[[Any], Any] = same
    empty: Any = None
    canonical: Callable[[Any], Any] = same
    show: Callable[[Any], Any] = same
    choices: tuple = ()
    default: Any = None
    required: bool = False
    elements: str = ""
    fields: tuple = ()
    no_log: bool | None = None
    version_added: str = ""


def argument_spec(fields):
    """The argument spec of these options."""
    return {field.name: _spec(field) for field in fields}


def _list_rules(field):
    """Return the keys that the argument spec and the documentation share."""
    spec = {"type": field.type}
    if field.choices:
        spec["choices"] = list(field.choices)
    if field.default is not None:
        spec["default"] = field.default
    if field.required:
        spec["required"] = True
    if field.elements:
        spec["elements"] = field.elements
    return spec


def _spec(field):
    spec = _list_rules(field)
    if field.no_log is not None:
        spec["no_log"] = field.no_log
    if field.fields:
        spec["options"] = argument_spec(field.fields)
    return spec


def documentation(fields):
    """Describe these options in Ansible's documentation format."""
    return {field.name: _document(field) for field in fields}


def _document(field):
    entry = {"description": [text.strip() for text in field.describe.split("\n") if text.strip()]}
    entry |= _list_rules(field)
    if field.version_added:
        entry["version_added"] = field.version_added
    if field.fields:
        entry["suboptions"] = documentation(field.fields)
    return entry


def options(fields):
    """Return a `patch.Option` for each field that has a path."""
    found = []
    for field in fields:
        if field.path:
            found.append(Option(field.name, field.path, field.to_api, field.empty, field.canonical, field.show))
        elif field.type == "dict":
            found += [
                Option(f"{field.name}.{part.name}", part.path, part.to_api, part.empty, part.canonical, part.show)
                for part in field.fields
                if part.path
            ]
    return tuple(found)


def defaults(fields, params):
    """Fill in the defaults of omitted options, as AnsibleModule does.

    Use this for parameters that come from a compose file instead of a task. Raises ValueError for unknown names.
    """
    known = {field.name: field for field in fields}
    unknown = sorted(set(params) - set(known))
    if unknown:
        raise ValueError(f"unknown: {', '.join(unknown)}")
    return {name: _value(field, params.get(name)) for name, field in known.items()}


def _value(field, value):
    if value is None:
        return field.default
    if field.fields and field.type == "dict":
        return defaults(field.fields, value)
    if field.fields and field.type == "list":
        return [defaults(field.fields, item) for item in value]
    return value
