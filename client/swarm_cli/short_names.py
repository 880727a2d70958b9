"""Lets the verbs about the cluster take a project's names for its services and volumes. A full name always wins."""

from __future__ import annotations

import argparse
import sys

from swarm_client.api.client import join_path
from swarm_client.api.errors import ClientError
from swarm_client.api.objects import list_services
from swarm_client.compose.nodes import ComposeError
from swarm_client.deploy.data.project_folders import name_folder_volume
from swarm_client.resources.cluster import read_hostnames
from swarm_client.resources.ends import EXPLAIN
from swarm_client.resources.volumes import list_managed_volumes
from swarm_client.rules.preview_names import read_stack

from .arguments import PROJECT, add_shared
from .project.files import find_stack
from .project.stack import Stack
from .questions import is_attended
from .session import Session

_OF_SERVICES = {"explain": "term", "rebalance": "service", "update": "service"}
_GIVE_UP_DATA = ("volume rm", "volume release", "volume adopt")  # `restore` and `import` ask by themselves


def add_options(parser: argparse.ArgumentParser) -> None:
    """Give the project's options to a verb that names a service or a volume."""
    verb = parser.prog.partition(" ")[2]
    if verb in _OF_SERVICES or any(action.metavar == "VOLUME" for action in parser._actions):
        add_shared(parser, PROJECT)


def resolve(session: Session, verb: str) -> None:
    """Put full names into the session's options, and say so. Raises ClientError."""
    values = vars(session.options)
    if verb in _OF_SERVICES and values[key := _OF_SERVICES[verb]] and values.get("kind") != "node":
        values[key] = _service(session, values[key])
    elif verb.startswith("volume ") and "name" in values:
        values["name"] = _volume(session, verb, values["name"])
    elif verb.startswith("volume ") and "names" in values:
        values["names"] = [_volume(session, verb, name) for name in values["names"]]


def _stack(session: Session) -> str:
    """The project's stack; "" outside of a project."""
    try:
        return find_stack(session.options)[0]
    except ComposeError:
        if session.options.files or session.options.project_directory:
            raise
        return ""


def _service(session: Session, term: str) -> str:
    if not (stack := _stack(session)):
        return term
    services = {service["Spec"]["Name"] for service in list_services(session.client)}
    name, dot, slot = term.rpartition(".") if term.rpartition(".")[2].isdecimal() else (term, "", "")
    if term in services or name in services:
        return term
    whole, of_task = (f"{stack}_{it.replace('.', '-')}" for it in (term, name))
    meanings = {whole} & services | ({of_task + dot + slot} if of_task in services else set())
    if not meanings and _was_service(session, whole):
        meanings = {whole}
    if meanings and not vars(session.options).get("kind") and _is_host(session, term):
        session.output.aside(f"{term} is a host; {min(meanings)} is the project's service")
        return term
    return _chosen(session, term, meanings)


def _was_service(session: Session, name: str) -> bool:
    """`explain` also answers about a removed service."""
    is_asked = vars(session.options).get("kind") in ("", "service")
    return is_asked and session.client.find(join_path(EXPLAIN, name), kind="service") is not None


def _is_host(session: Session, term: str) -> bool:
    is_about_hosts = "kind" in vars(session.options)
    return is_about_hosts and term in read_hostnames(session.client).values()


def _volume(session: Session, verb: str, name: str) -> str:
    if not (stack := _stack(session)):
        return name
    known = {volume["Name"] for volume in list_managed_volumes(session.client)}
    if session.options.preview and name in known and read_stack(name) != stack:  # as with a fixed name in the files
        raise ClientError(f"volume {name} is not the preview's", remedy=f"the names of those begin with {stack}")
    if name in known:
        return name
    of_folder = name_folder_volume(stack, name.removeprefix("./").rstrip("/"))
    meanings = {f"{stack}_{name}", of_folder} & known
    # An import creates a missing volume. Without a question, it must not replace another one's data instead.
    if verb == "volume import" and (not meanings or session.options.yes or not sys.stdin.isatty()):
        if not name.startswith((f"{stack}_", f"{stack}.")):
            own = min(meanings, default=f"{stack}_{name}")
            session.output.warn([f"{name} would be a new volume; the project's volume of that name is {own}"])
        return name
    full = _chosen(session, name, meanings)
    if full != name and verb in _GIVE_UP_DATA:
        if not sys.stdin.isatty():
            raise ClientError(f"without a terminal, `swarm {verb}` needs the full name", remedy=f"write {full}")
        asks_later = verb == "volume rm" and is_attended() and not session.options.yes
        session.output.confirm(f"Continue with volume {full}?", given=asks_later)
    return full


def _chosen(session: Session, name: str, meanings: set[str]) -> str:
    if len(meanings) > 1:
        raise ClientError(f"{name} may mean {' or '.join(sorted(meanings))}", remedy="give the full name")
    if not meanings:
        return name
    [full] = meanings
    session.output.aside(f"{name} means {full} of {Stack(session)}")  # which refuses another project's stack
    return full
