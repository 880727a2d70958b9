"""Adds and removes hosts in the text of a YAML inventory. No I/O.

Users edit that file too. So the parser only finds the lines of a host, and all other lines stay as they are. Loading
and dumping would change the layout, and even ruamel.yaml drops the comments that follow a removed entry.
"""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterator, Mapping
from typing import Any

import yaml

FIREWALL_VARIABLES = ("swarm_firewall", "swarm_router_firewall")
_OF_THE_MACHINE = re.compile(r"ansible_\w+|(swarm_)?cluster_(ssh_|data_path_)?address")

_PLACEHOLDER = "place of a moved host"
_BLOCK_STYLE = "this command can edit only YAML with one key on each line, without braces or aliases"

_NEW = """\
---
# The hosts and settings of a cluster, as an Ansible inventory. After a change, run: swarm init --cluster {name}
# docs/ansible/variables.md lists the variables.
all:
  vars:
    swarm_router: {router}  # whether the hosts serve HTTP and HTTPS on the ports 80 and 443
{address}{firewall}    ansible_python_interpreter: auto_silent

# Use an odd number of managers: three tolerate one failure, five tolerate two.
managers:
  hosts:

workers:
  hosts:
"""


def new(name: str, router: bool, address: str | None = None, firewall: bool = True) -> str:
    """Return an inventory without hosts."""
    line = f"    swarm_router_address: {address}  # it moves to a router that works\n" if address else ""
    closed = "" if firewall else "".join(f"    {variable}: false\n" for variable in FIREWALL_VARIABLES)
    return _NEW.format(name=name, address=line, firewall=closed, router=str(router).lower())


def without_routers(text: str) -> str:
    """Turn swarm_router off where `new` has turned it on. Raises ValueError."""
    for _all, group in _entries(_parse(text), "all"):
        for _vars, variables in _entries(group, "vars"):
            for key, value in _entries(variables, "swarm_router"):
                if text[key.end_mark.index : value.end_mark.index] == ": true":
                    return text[: value.start_mark.index] + "false" + text[value.end_mark.index :]
    raise ValueError("the group all does not have `swarm_router: true`")


def with_host(text: str, group: str, name: str, variables: Mapping[str, str | int | bool]) -> str:
    """Add a host to the end of a group. Raises ValueError."""
    text = text if text.endswith("\n") else f"{text}\n"
    entry: dict[str, Any] = {name: dict(variables)}
    groups = [(key, body) for key, body in _groups(_parse(text)) if key.value == group]
    lists = [found for _key, body in groups for found in _entries(body, "hosts")]
    if lists:
        text = _append(text, *lists[0], entry)
    elif groups:
        text = _append(text, *groups[0], {"hosts": entry})
    else:
        text += yaml.safe_dump({group: {"hosts": entry}}, sort_keys=False)
    _parse(text)
    return text


def without_host(text: str, name: str) -> str:
    """Remove a host from all groups. Raises ValueError."""
    lines, gone = text.splitlines(keepends=True), set[int]()
    for _group, body in _groups(_parse(text)):
        for _key, hosts in _entries(body, "hosts"):
            for key, _variables in _entries(hosts, name):
                if hosts.flow_style:
                    raise ValueError(f"line {key.start_mark.line + 1}: {_BLOCK_STYLE}")
                gone.update(range(key.start_mark.line, _end(lines, key)))
    if not gone:
        raise ValueError(f"the inventory does not list the host {name} on a separate line")
    text = "".join(line for number, line in enumerate(lines) if number not in gone)
    _parse(text)  # another host may have used an anchor of this one
    return text


def moved(text: str, name: str, source: str, target: str) -> str:
    """Move a host's entry from one group to another, with its comments. Raises ValueError."""
    text = with_host(text, target, _PLACEHOLDER, {})
    lines = text.splitlines(keepends=True)
    lists = [(group.value, hosts) for group, body in _groups(_parse(text)) for _key, hosts in _entries(body, "hosts")]
    block_lists = [hosts for group, hosts in lists if group == source and not hosts.flow_style]
    old = [key for hosts in block_lists for key, _ in _entries(hosts, name)]
    if not old:
        raise ValueError(f"the inventory's group {source} does not list the host {name} on a separate line")
    [new] = (key for _group, hosts in lists for key, _ in _entries(hosts, _PLACEHOLDER))
    own = range(old[0].start_mark.line, _end(lines, old[0]))
    entry = textwrap.dedent("".join(lines[number] for number in own))
    lines[new.start_mark.line] = textwrap.indent(entry, " " * new.start_mark.column)
    text = "".join(line for number, line in enumerate(lines) if number not in own)
    _parse(text)
    return text


def with_successor(text: str, old: str, name: str, variables: Mapping[str, str | int | bool]) -> str:
    """Add a host after each entry of `old`, or in its place if the names are equal. It gets the variables of `old`, but
    for those that describe the machine. Raises ValueError."""
    text = text if text.endswith("\n") else f"{text}\n"
    lines, edits = text.splitlines(keepends=True), list[tuple[int, int, str]]()
    for _group, body in _groups(_parse(text)):
        for _key, hosts in _entries(body, "hosts"):
            for key, own in _entries(hosts, old):
                if hosts.flow_style or own.start_mark.index < key.end_mark.index or _entries(own, "<<"):
                    raise ValueError(f"line {key.start_mark.line + 1}: {_BLOCK_STYLE}")
                indent = " " * key.start_mark.column
                inner = " " * own.start_mark.column if _entries(own) and not own.flow_style else f"{indent}  "
                given = yaml.safe_dump(dict(variables), sort_keys=False) if variables and not edits else ""
                heading = yaml.safe_dump({name: None}).replace(" null\n", "\n")
                entry = indent + heading + textwrap.indent(given, inner) + _settings(text, lines, own, inner)
                end = max(_end(lines, key), own.end_mark.line + 1 if getattr(own, "flow_style", False) else 0)
                edits.append((key.start_mark.line if name == old else end, end, entry))
    if not edits:
        raise ValueError(f"the inventory does not list the host {old} on a separate line")
    for start, end, entry in sorted(edits, reverse=True):
        lines[start:end] = [entry]
    text = "".join(lines)
    _parse(text)
    return text


def _settings(text: str, lines: list[str], own: yaml.Node, indent: str) -> str:
    """The lines of a host's variables that do not describe its machine."""
    kept = [(key, value) for key, value in _entries(own) if not _OF_THE_MACHINE.fullmatch(key.value)]
    if getattr(own, "flow_style", False):
        return "".join(f"{indent}{text[key.start_mark.index : value.end_mark.index]}\n" for key, value in kept)
    blocks = ((key.start_mark.line, _end_of_pair(lines, key, value)) for key, value in kept)
    return "".join(line for start, end in blocks for line in lines[start:end])


def _end_of_pair(lines: list[str], key: yaml.Node, value: yaml.Node) -> int:
    """The items of a list may be indented as far as their key."""
    items = value.value if isinstance(value, yaml.SequenceNode) and not value.flow_style else []
    return int(max([_end(lines, key), *(max(item.start_mark.line + 1, item.end_mark.line) for item in items)]))


def _parse(text: str) -> yaml.Node:
    try:
        root = yaml.compose(text, yaml.SafeLoader)
    except yaml.YAMLError as error:
        raise ValueError(f"the result would not be YAML: {getattr(error, 'problem', error)}") from None
    if not isinstance(root, yaml.MappingNode) or root.flow_style:
        raise ValueError(_BLOCK_STYLE)
    return root


def _entries(node: yaml.Node, name: str | None = None) -> list[tuple[Any, Any]]:
    pairs = node.value if isinstance(node, yaml.MappingNode) else []
    return [(key, value) for key, value in pairs if name in (None, key.value)]


def _groups(node: yaml.Node) -> Iterator[tuple[Any, Any]]:
    for key, body in _entries(node):
        yield key, body
        for _key, children in _entries(body, "children"):
            yield from _groups(children)


def _end(lines: list[str], key: yaml.Node) -> int:
    """The number of the line after the last one that is indented below a key."""
    end: int = key.start_mark.line + 1
    for number, line in enumerate(lines[end:], end):
        if line.strip() and len(line) - len(line.lstrip()) > key.start_mark.column:
            end = number + 1
        elif line.strip() and not line.lstrip().startswith("#"):
            break
    return end


def _append(text: str, key: yaml.Node, value: yaml.Node, entry: dict[str, Any]) -> str:
    lines, at = text.splitlines(keepends=True), key.start_mark.line
    found = re.fullmatch(r"( *[\w'\"]+ *:)(?: +(?:\{ *\}|null|~))?(\s+(?:#.*)?)", lines[at], re.DOTALL)
    if not found:
        raise ValueError(f"line {at + 1}: {_BLOCK_STYLE}")
    lines[at] = found[1] + found[2]
    depth = next((first.start_mark.column for first, _value in _entries(value)), key.start_mark.column + 2)
    lines.insert(_end(lines, key), textwrap.indent(yaml.safe_dump(entry, sort_keys=False), " " * depth))
    return "".join(lines)
