"""`swarm preview`: sets up, lists and removes previews. `swarm deploy --preview BRANCH` creates them."""

from __future__ import annotations

import argparse

from swarm_cli.arguments import Commands, add_format, add_group, add_timeout, add_verb
from swarm_cli.output import Output
from swarm_cli.questions import add_yes, ask_on_terminal
from swarm_cli.session import Session
from swarm_client.api import caller
from swarm_client.api.errors import ClientError
from swarm_client.api.schema import PreviewInfo
from swarm_client.api.waits import explain_wait
from swarm_client.project.inputs import is_pipeline
from swarm_client.resources import previews
from swarm_client.resources.preview_setups import SetupChange, change_setup
from swarm_client.rules import preview_names as names
from swarm_client.rules.values import SECOND, format_duration, format_size

from .files import find_project
from .stack import format_local_time

_DAY = 24 * 3600


def add_commands(commands: Commands) -> None:
    verbs = add_group(commands, "preview", "run a copy of the project for each branch")
    setting = add_verb(verbs, "set", set_up, "allow previews of a project, or change their settings")
    setting.add_argument("--domain", help="previews get names below it, such as preview.example.com")
    seeds = setting.add_mutually_exclusive_group()
    seeds.add_argument("--seed", metavar="STACK", help="new previews start with this stack's newest backups")
    seeds.add_argument("--no-seed", dest="seed", action="store_const", const="", help="new previews start empty")
    for name, when_on, when_off in (
        ("isolated", "previews reach neither production nor any other outside network", "they reach outside networks"),
        ("login", "previews ask their visitors for a generated password", "they serve every visitor"),
    ):
        switch, default = setting.add_mutually_exclusive_group(), "(at first: if they have a seed)"
        switch.add_argument(f"--{name}", action="store_const", const=True, help=f"{when_on} {default}")
        switch.add_argument(f"--no-{name}", dest=name, action="store_const", const=False, help=when_off)
    for name, value, summary in (
        ("limit", "NUMBER", "how many previews may exist"),
        ("lifetime", "DURATION", "how long a preview outlasts its last deployment"),
        ("memory", "SIZE", "the memory limit of each service"),
        ("certificates", "NUMBER", "new host names in seven days"),
    ):
        default = previews.DEFAULTS[name]
        setting.add_argument(f"--{name}", type=type(default), metavar=value, help=f"{summary} (at first: {default})")
    for flag, summary in (("--allow", "give previews this privilege"), ("--deny", "take it back")):
        setting.add_argument(flag, action="append", default=[], metavar="KIND=VALUE", help=summary)
    add_format(add_verb(verbs, "ls", list_previews, "list the previews with their health, addresses and end dates"))
    removing = add_verb(verbs, "rm", remove_preview, "remove a preview with its data")
    removing.add_argument("name", metavar="BRANCH")
    add_yes(removing)
    add_timeout(removing, "the hosts")
    showing = add_verb(verbs, "login", show_login, "print the user and password that the previews ask for")
    showing.add_argument("--renew", action="store_true", help="replace the password first")
    for parser in (setting, showing, add_verb(verbs, "off", turn_off, "remove a project's settings for previews")):
        parser.add_argument("name", metavar="PROJECT", help="the project's name, as its files give it")


def set_up(session: Session, options: argparse.Namespace, output: Output) -> None:
    """Allow previews of a project, and print their settings. A setting that you leave out stays as it is.

    swarm preview set shop --domain preview.example.com --seed shop-staging
    """
    project, given = options.name, previews.build_settings(vars(options))
    setup = previews.find_setup(session.client, project)
    allowed = setup["Settings"]["Allow"] if setup else []
    for entry in (it for it in options.deny if it not in allowed):
        raise ClientError(f"the previews do not have {entry}, but {', '.join(allowed) or 'no privilege'}")
    allow = [it for it in (*allowed, *options.allow) if it not in options.deny]
    change = change_setup(session.client, project, given | {"Allow": allow})
    output.heading(f"Previews of {project} on {session.manager}")
    described = _describe_settings(project, change)
    if change.has_login and output.is_terminal and not is_pipeline():  # a runner may provide a terminal too
        login = previews.read_login(session.client, project)
        described["login"] = f"user {login['User']}, password {login['Password']}"
    output.diff(f"  {name:14}{text}" for name, text in described.items())
    output.warn([*change.advice, *change.obstacles])


def _describe_settings(project: str, change: SetupChange) -> dict[str, str]:
    settings = change.settings
    days, rest = divmod(settings["Lifetime"], _DAY)
    lifetime = format_duration(settings["Lifetime"] * SECOND) if rest else f"{days}d"
    return {
        "names": f"BRANCH.{settings['Domain']}",
        "seed": settings["Seed"] or "none; previews start without data",
        "network": "isolated" if change.is_isolated else "open to production and the internet",
        "login": f"swarm preview login {project}" if change.has_login else "none",
        "limit": str(settings["Limit"]),
        "lifetime": f"{lifetime} after the last deployment",
        "memory": f"{format_size(settings['Memory'])} for each service",
        "certificates": f"{settings['Certificates']} in seven days",
        "privileges": ", ".join(settings["Allow"]) or "none",
        "variables": f"swarm -p {names.name_set(project)} env set NAME",
        "access keys": f"swarm access add NAME --key FILE --role deploy --stack {names.name_set(project)}",
    }


def show_login(session: Session, name: str, renew: bool, output: Output) -> None:
    """Print the login of a project's previews as USER:PASSWORD. In a pipeline, pass it on without printing it.

    curl --user "$(swarm preview login shop)" https://pr-42.preview.example.com/
    """
    if renew:
        caller.require_administrator(session.client, "`swarm preview login --renew`")
    login = previews.read_login(session.client, name, renew)
    output.line(f"{login['User']}:{login['Password']}")


def turn_off(session: Session, name: str, output: Output) -> None:
    """Remove the settings of a project that has no previews left. Their stored variables stay."""
    caller.require_administrator(session.client, "`swarm preview off`")
    previews.require_setup(session.client, name)
    previews.remove_setup(session.client, name)
    output.line(f"Previews of {name} are off.")


def list_previews(session: Session, project_name: str | None, form: str, output: Output) -> None:
    """List the previews of all projects, or of the one that -p names."""
    client = session.client
    setups = [previews.require_setup(client, project_name)] if project_name else previews.list_setups(client)
    found = [preview for setup in setups for preview in setup["Previews"]]
    if form == "json":
        output.json(found)
    elif found:
        output.table(("PROJECT", "BRANCH", "STACK", "HEALTH", "ENDS", "URLS"), map(_make_row, found))
        for preview in (it for it in found if it.get("Problem")):
            output.aside(f"{preview['Branch']}: {preview['Problem']}")
    else:
        projects = ", ".join(it["Project"] for it in setups) or "no project"
        output.aside(f"There are no previews. They are set up for {projects}.")


def _make_row(preview: PreviewInfo) -> tuple[str, ...]:
    identity = preview["Project"], preview["Branch"], preview["Stack"]
    return *identity, preview["Health"], _describe_end(preview), " ".join(preview["URLs"])


def _describe_end(preview: PreviewInfo) -> str:
    if not preview["IsRemoved"]:
        return format_local_time(preview["ExpiresAt"])
    return "removed" + "".join(f", waits for {host}" for host in preview["WaitsFor"])


def remove_preview(session: Session, options: argparse.Namespace, output: Output) -> None:
    """Remove a preview with its services, volumes, images, secrets and logs. It is no error if it has gone already."""
    project, branch = find_project(options)[0], options.name
    setup = previews.require_setup(session.client, project)
    if (found := previews.select_preview(setup, branch)) is None:
        others = ", ".join(it["Branch"] for it in setup["Previews"])
        output.warn([f"{project} has no preview {branch}; it has {others or 'none'}"])
        return
    ask_on_terminal(f"Remove preview {branch} of {project} with its data?", options.yes)
    with explain_wait(output.line, "Waiting for the hosts."):
        output.warn(previews.remove_preview(session.client, found["Stack"], options.timeout))
    output.line(f"Removed preview {branch} of {project}.")
