"""Finds, lists and removes previews. `swarm preview` and the modules share this. The functions raise ClientError."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, TypedDict, cast

from ..api import caller
from ..api.answers import Json
from ..api.client import Client, join_path
from ..api.errors import ClientError
from ..api.failover import write_once
from ..api.levels import require_release
from ..api.polling import poll
from ..api.schema import PreviewInfo, PreviewLoginInfo, PreviewRequest, PreviewSettings, PreviewSetupInfo, VolumeInfo
from ..rules import levels
from ..rules import preview_names as names
from ..rules.values import SECOND, duration, size

PATH, SETUPS = "/swarm-agent/v1/previews", "/swarm-agent/v1/preview-setups"
DEFAULTS: Json = {"seed": "", "limit": 5, "lifetime": "7d", "memory": "1G", "certificates": 20, "allow": []}


class PreviewTarget(TypedDict):
    """The preview that a deployment is for, as plain data."""

    project: str
    branch: str
    stack: str
    host: str
    seed: str
    memory: int
    exists: bool  # when the deployment began
    is_isolated: bool
    has_login: bool
    lacking: list[str]  # "isolation" and "login", if it has a seed and nobody has turned them off
    original_hosts: dict[str, str]  # the stack of each host name of production and of the seed


def make_request(target: PreviewTarget, services: Iterable[Json]) -> PreviewRequest:
    """Return the request that creates or renews a preview, with the host names of these declared services."""
    labels = (pair for service in services for pair in service["labels"].items())
    hosts = {host for label, text in labels if names.HOST_LABEL.fullmatch(label) for host in text.split(",")}
    return {
        "Project": target["project"],
        "Branch": target["branch"],
        "Hosts": sorted(hosts, key=lambda host: (len(host), host)),
        "MustExist": target["exists"],
    }


def list_setups(client: Client) -> list[PreviewSetupInfo]:
    """Return each project's Settings and Previews."""
    return list(client.get(PATH))


def find_setup(client: Client, project: str) -> PreviewSetupInfo | None:
    """Return a project's Settings and Previews, or None."""
    return next((it for it in list_setups(client) if it["Project"] == project), None)


def require_setup(client: Client, project: str) -> PreviewSetupInfo:
    """Return a project's Settings and Previews, or say why there are none."""
    if (setup := find_setup(client, project)) is None:
        caller.require_stack(client, names.name_set(project))
        remedy = f"an administrator can run `swarm preview set {project} --domain DOMAIN` (swarm_preview in Ansible)"
        raise ClientError(f"previews are not set up for {project}", remedy=remedy)
    return setup


def find_preview(client: Client, stack: str) -> PreviewInfo | None:
    """Return the preview that has this stack, also while it is being removed."""
    return next((it for setup in list_setups(client) for it in setup["Previews"] if it["Stack"] == stack), None)


def omit_preview_volumes(client: Client, volumes: list[VolumeInfo]) -> list[VolumeInfo]:
    """Return the volumes that must outlast their host. A preview ends with it."""
    return [it for it in volumes if not (names.read_stack(it["Name"]) and find_preview(client, it.get("Stack", "")))]


def select_preview(setup: PreviewSetupInfo, branch: str) -> PreviewInfo | None:
    """Return a branch's preview, or None. A stack or host name in its place must not pass for one that has gone."""
    by_stack = {it["Stack"]: it for it in setup["Previews"]}
    if found := by_stack.get(names.name_stack(setup["Project"], branch)):
        return found
    for it in by_stack.values():
        if branch in (it["Stack"], it["Host"], it["Host"].partition(".")[0], *it["URLs"]):
            raise ClientError(f"{branch} is not a branch", remedy=f"write {it['Branch']}")
    return None


def choose_target(setup: PreviewSetupInfo, branch: str) -> PreviewTarget:
    """Return the names and limits of a branch's preview. One that exists keeps its host name and seed."""
    project, settings = setup["Project"], setup["Settings"]
    stack = names.name_stack(project, branch)
    found = next((it for it in setup["Previews"] if it["Stack"] == stack and not it["IsRemoved"]), None)
    seed = found["Seed"] if found and found["IsSeeded"] else settings["Seed"]
    described = found or setup
    return PreviewTarget(
        project=project,
        branch=branch,
        stack=stack,
        host=found["Host"] if found else f"{names.shorten_branch(project, branch)}.{settings['Domain']}",
        seed=seed,
        memory=settings["Memory"],
        exists=found is not None,
        is_isolated=bool(settings.get("Isolated") or described.get("IsIsolated")),
        has_login=described.get("HasLogin", False),
        lacking=list_lacking(settings, described) if seed else [],
        original_hosts=setup.get("OriginalHosts", {}),  # check mode may have no set-up
    )


def advise_variables(target: PreviewTarget) -> str:
    """Return where a preview's variables come from."""
    return (
        "Previews read neither .env nor the environment: store their variables with "
        f"`swarm -p {names.name_set(target['project'])} env set NAME`, or name a file with --env-file."
    )


def redirect_advice(text: str, target: PreviewTarget) -> str:
    """Add the previews' stack to each `swarm env` in a message. Without -p, that command would change production."""
    return text.replace("`swarm env ", f"`swarm -p {names.name_set(target['project'])} env ")


def build_settings(given: Mapping[str, Any]) -> PreviewSettings:
    """Return the API's settings for the options that are not None. Raises ValueError."""
    options = ("domain", "isolated", "login", *DEFAULTS)
    settings = {name.title(): given[name] for name in options if given.get(name) is not None}
    if "Lifetime" in settings:
        settings["Lifetime"] = duration(settings["Lifetime"]) // SECOND
    if "Memory" in settings:
        settings["Memory"] = size(settings["Memory"])
    return cast(PreviewSettings, settings)  # each option has the name of its key


def list_lacking(settings: PreviewSettings, preview: PreviewInfo | PreviewSetupInfo) -> list[str]:
    """Return what a seeded preview lacks although nobody has turned it off. A set-up stands for its new previews."""
    lacks = {
        "isolation": "Isolated" not in settings and not preview.get("IsIsolated"),
        "login": "Login" not in settings and not preview.get("HasLogin"),
    }
    return [name for name, is_lacking in lacks.items() if is_lacking]


def read_login(client: Client, project: str, renew: bool = False) -> PreviewLoginInfo:
    """Return the user and password of a project's previews. With `renew`, the password is a new one."""
    require_release(client, levels.SAFE_DEFAULTS, "the login of previews")
    path = join_path(SETUPS, project, "login")
    login: PreviewLoginInfo = write_once(lambda: client.post(path)) if renew else client.get(path)
    return login


def remove_setup(client: Client, project: str, dry_run: bool = False) -> None:
    """Remove the settings of a project that has no previews."""
    client.call("DELETE", join_path(SETUPS, project), {"dry-run": dry_run})


def remove_preview(client: Client, stack: str, timeout: float) -> list[str]:
    """Remove a preview, and wait for the hosts that are up. Return a warning for each other one."""
    write_once(lambda: client.delete(join_path(PATH, stack)))
    for _waited in poll(timeout, 0.5):
        found = find_preview(client, stack)
        if found is None or not found["IsRemoved"]:
            return []
        hosts = found["WaitsFor"]
        if set(hosts.values()) == {"down"}:
            return [f"{host} is down; it deletes its part of {stack} when it returns" for host in hosts]
    holders = ", ".join(hosts) or "the cluster"
    raise ClientError(f"after {timeout:g} s, {holders} still has a part of {stack}; the removal continues")
