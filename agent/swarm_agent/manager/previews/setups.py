"""Stores and removes a project's settings for previews."""

from __future__ import annotations

import re
from typing import NamedTuple

from msgspec.structs import replace

from swarm_agent.access.ownership import Owners, stack_of
from swarm_agent.access.previews import ALLOWABLE, is_allowable
from swarm_agent.access.privileges import check_new_allow, parse_allow
from swarm_agent.manager.control import levels
from swarm_agent.model import limits
from swarm_agent.model.errors import BadRequest, Conflict, NotFound
from swarm_agent.model.kinds import Kind
from swarm_agent.model.levels import V0_11
from swarm_agent.model.objects import Config, Network, Secret, Service
from swarm_agent.model.routing import routes
from swarm_agent.model.stack.access import AccessKey
from swarm_agent.model.stack.deployments import Deployment
from swarm_agent.model.stack.previews import Preview, PreviewSettings, PreviewSetup
from swarm_agent.model.stack.variables import Variable
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader
from swarm_client.rules import preview_names as names
from swarm_client.rules.words import join_names

from . import logins

NAMED: tuple[Kind, ...] = (Service, Network, Secret, Config)
_PROJECT = re.compile(r"(?=.{1,38}$)[a-z0-9]+([_-][a-z0-9]+)*")
_RANGES = {
    "limit": (0, limits.PREVIEWS.most, f"0 to {limits.PREVIEWS.most}"),
    "lifetime": (30, 365 * 24 * 3600, "30s to 365d"),
    "memory": (6 * limits.MIB, limits.NUMBER.most, "at least 6M"),  # the engine's minimum
    "certificates": (0, 1000, "0 to 1000"),
}


class PreviewProtection(NamedTuple):
    is_isolated: bool
    has_login: bool


def choose_protection(view: Reader, settings: PreviewSettings) -> PreviewProtection:
    """Return what a new preview gets. Below level 9, it could not record what its seed means."""
    by_seed = bool(settings.seed) and levels.current(view) >= V0_11
    is_isolated = by_seed if settings.isolated is None else settings.isolated
    return PreviewProtection(is_isolated, by_seed if settings.login is None else settings.login)


def require_setup(view: Reader, project: str) -> PreviewSetup:
    """Return a project's set-up. Raises NotFound."""
    if (setup := view.get(PreviewSetup, project)) is None:
        raise NotFound(f"previews are not set up for {project:.100}")
    return setup


def list_keys(view: Reader, project: str) -> list[AccessKey]:
    """Return the access keys for a project's previews."""
    return [key for key in view.all(AccessKey) if names.name_set(project) in key.grant.stacks]


def store_setup(tx: Tx, project: str, settings: PreviewSettings) -> PreviewSetup:
    """Create or replace a project's settings. Raises ClusterError."""
    if not _PROJECT.fullmatch(project):
        raise BadRequest(
            f"{project!r:.100} cannot have previews; use up to 38 lower-case letters and digits, with single - or _ "
            "between them"
        )
    settings, stored = _normalize_settings(settings), tx.get(PreviewSetup, project)
    if not settings.isolated and levels.current(tx) < V0_11:
        settings = replace(settings, isolated=None)  # an older manager would not keep the difference
    if settings.login is not None:
        levels.require(tx, V0_11, "the login of previews")
    if stored is not None:
        _require_same_networks(tx, stored, settings)
    if stored is None or stored.settings.domain != settings.domain:
        _check_domain(tx, project, settings.domain)
    if stored is None:
        stored = _create_setup(tx, project, settings)
    elif stored.settings != settings:
        stored = tx.update(replace(stored, settings=settings))
    return logins.provide_login(tx, stored) if choose_protection(tx, settings).has_login else stored


def _create_setup(tx: Tx, project: str, settings: PreviewSettings) -> PreviewSetup:
    if tx.count(PreviewSetup) >= limits.PREVIEW_SETUPS.most:
        raise BadRequest(limits.refusal(limits.PREVIEW_SETUPS, tx.count(PreviewSetup) + 1))
    _check_names(tx, project)
    return tx.create(PreviewSetup(id=project, settings=settings))


def remove_setup(tx: Tx, project: str) -> None:
    """Free a project's reserved names. Raises Conflict."""
    if tx.get(PreviewSetup, project) is None:
        return
    if branches := [it.branch for it in tx.find(Preview, project=project)]:
        raise Conflict(f"{project} still has previews: {join_names(branches)}", remedy="see `swarm preview ls`")
    if keys := [key.name for key in list_keys(tx, project) if key.grant.role == "deploy"]:
        raise Conflict(
            f"access key {join_names(keys)} could then deploy an ordinary stack {names.name_set(project)}",
            remedy="remove it first with `swarm access rm NAME`",
        )
    tx.delete(PreviewSetup, project)


def _require_same_networks(view: Reader, setup: PreviewSetup, settings: PreviewSettings) -> None:
    """A network cannot be changed, so the setting would not hold for the previews that exist."""
    project = setup.id
    running = [it for it in view.find(Preview, project=project) if not it.is_removed]
    if branches := [it.branch for it in running if it.is_isolated(settings) != it.is_isolated(setup.settings)]:
        raise Conflict(
            f"the isolation cannot change while {project} has previews: {join_names(branches)}",
            remedy=f"remove each with `swarm -p {project} preview rm BRANCH`, and deploy it again afterwards",
        )


def _normalize_settings(settings: PreviewSettings) -> PreviewSettings:
    limits.check_spec(settings)
    for name, (least, most, words) in _RANGES.items():
        if not least <= getattr(settings, name) <= most:
            raise BadRequest(f"the setting {name} must be {words}")
    try:
        [host] = routes.read_names(f"branch.{settings.domain}")
    except ValueError:
        raise BadRequest(f"{settings.domain!r:.300} is not a domain; write e.g. preview.example.com") from None
    allow = sorted(set(map(parse_allow, settings.allow)))
    for entry in allow:
        check_new_allow(entry)
        if not is_allowable(entry):
            raise BadRequest(
                f"previews cannot have {entry}; they can have {', '.join(ALLOWABLE)}, but nothing that amounts to root"
            )
    return replace(settings, domain=host.removeprefix("branch."), allow=allow)


def _check_domain(view: Reader, project: str, domain: str) -> None:
    """A branch called www must not get a name that another stack has, or will have again."""
    remedy = "give the previews a domain of their own"
    for other in (it for it in view.all(PreviewSetup) if it.id != project):
        if names.is_within(domain, other.settings.domain) or names.is_within(other.settings.domain, domain):
            raise Conflict(f"the previews of {other.id} have the domain {other.settings.domain}", remedy=remedy)
    for spec in Owners(view).known_specs:
        wanted = routes.routing(spec.labels) if not spec.name.startswith(project + names.SEPARATOR) else None
        for host in wanted.hosts if wanted is not None else ():
            if names.is_within(host, domain):
                raise Conflict(f"service {spec.name} has the name {host}, which lies in {domain}", remedy=remedy)


def _check_names(view: Reader, project: str) -> None:
    """Nothing that exists may become part of a preview."""
    prefix, shared = project + names.SEPARATOR, names.name_set(project)
    kinds: tuple[Kind, ...] = (*NAMED, Volume, Deployment)
    stacks = {stack_of(view, obj) for kind in kinds for obj in view.all(kind)}
    known = {*stacks, *Owners(view).volume_names, *(it.stack for it in view.all(Variable))}
    known.update(obj.spec.name for kind in NAMED for obj in view.all(kind))
    known.update(stack for key in view.all(AccessKey) for stack in key.grant.stacks)
    if taken := sorted({name for name in known if name.lower().startswith(prefix)} | stacks & {shared}):
        raise Conflict(
            f"previews need the name {shared} and all that begin with {prefix}, but there is {join_names(taken)}",
            remedy="use another project name for the previews",
        )
