"""The options that several verbs share. They may stand before the verb, as in `docker compose`, or after it."""

from __future__ import annotations

import argparse
import functools
import os
from collections.abc import Callable
from typing import Any, TypeAlias

from .verbs import Commands as Commands
from .verbs import add_group as add_group
from .verbs import add_verb as add_verb
from .verbs import below as below

Table: TypeAlias = dict[str, tuple[str, str, str]]
"""For each option's attribute: its flags, its value and its meaning."""

CLUSTER: Table = {
    "cluster": ("--cluster", "NAME", "a cluster that `swarm init` has remembered"),
    "host": ("-H --host", "URL", "a manager, such as ssh://root@192.0.2.11, or a comma-separated list"),
    "context": ("-c --context", "NAME", "a Docker context"),
}
PROJECT: Table = {
    "files": ("-f --file", "FILE", "compose file; repeat it for overrides"),
    "project_name": ("-p --project-name", "NAME", "name of the stack"),
    "project_directory": ("--project-directory", "PATH", "base folder for relative paths"),
    "env_files": ("--env-file", "FILE", "read variables from this file instead of .env"),
    "profiles": ("--profile", "NAME", "profile to activate"),
    "preview": ("--preview", "BRANCH", "act on the preview of this branch"),
}
FLAGS = {flag for flags, *_rest in (CLUSTER | PROJECT).values() for flag in flags.split()}
_ALLOW_MIX = "restore each volume's newest backup, even if the backups are from different times"
_LISTS = ("files", "env_files", "profiles")
_TARGETS = {
    *CLUSTER, "files", "project_name", "project_directory", "env_files", "preview", "seed",
    "addresses", "copy", "file", "image", "lose", "lost", "name", "names", "node", "nodes", "service", "services",
    "snapshot", "source", "sources", "target", "term", "to",
}  # fmt: skip
"""The arguments that choose what a command acts on."""
_HARMS_OTHER_PROJECTS: dict[str, Callable[[argparse.Namespace], object]] = {
    **dict.fromkeys(
        ("notify set", "notify off", "offsite set", "offsite off", "state set", "state off", "volume recover"),
        lambda _options: True,
    ),
    **dict.fromkeys(("backup on", "backup off"), lambda _options: True),
    "disk prune": lambda options: not (options.volume or options.ids or options.dry_run),
    "docker": lambda options: not {"compose", "prune"}.isdisjoint(options.words[:2]),
    "encryption": lambda options: options.setting == "off",
    "route set": lambda options: options.changes,
    "state backup": lambda options: options.expire_now,
}
"""The verbs that would seem limited to one stack after `-p NAME`, but delete the data or replace the protection of
other stacks too. Each function says whether the verb does so with these arguments."""


def add_shared(parser: argparse.ArgumentParser, table: Table) -> None:
    """Add options, without the flags that the verb uses otherwise. argparse would let a verb's values replace those
    before it, so each parser has its own attributes until `merge_shared`."""
    group = parser.add_argument_group("the cluster" if table is CLUSTER else "the project")
    for name, (flags, value, meaning) in table.items():
        if free := [flag for flag in flags.split() if flag not in parser._option_string_actions]:
            group.add_argument(*free, dest=f"{name} {parser.prog}", action="append", metavar=value, help=meaning)


def merge_shared(options: argparse.Namespace) -> str:
    """Give each shared option one attribute. Return a note about the project's options that the verb ignores, or "".

    Raises ValueError.
    """
    values, ignored = vars(options), []
    verb = _find_innermost_verb(options, "cluster")
    uses_project = verb == _find_innermost_verb(options, "project_name")
    if verb == "rebalance" and not values.get("service"):
        uses_project = False
    for name, (flags, *_rest) in (CLUSTER | PROJECT).items():
        keys = sorted(key for key in values if key.startswith(f"{name} "))
        given = [value for key in keys for value in values.pop(key) or ()]
        if given and name in PROJECT and not uses_project:
            ignored.append(flags.split()[-1])
        values[name] = values.get(name) or (given if name in _LISTS else given[-1] if given else None)
    if sum(bool(values[name]) for name in CLUSTER) > 1:
        raise ValueError("choose only one of --cluster, --host and --context")
    if not any(values[name] for name in CLUSTER) and os.environ.get("SWARM_CLUSTER") == "":
        raise ValueError("SWARM_CLUSTER is empty; name a cluster in it, or unset it")
    return _review_ignored_flags(options, verb, ", ".join(ignored)) if ignored else ""


def _find_innermost_verb(options: argparse.Namespace, name: str) -> str:
    """Return the innermost typed verb that has this shared option, such as "volume ls"; "" if no verb has it."""
    prefix = f"{name} swarm "
    return max((key.removeprefix(prefix) for key in vars(options) if key.startswith(prefix)), key=len, default="")


def _review_ignored_flags(options: argparse.Namespace, verb: str, flags: str) -> str:
    """Return the note that the verb ignores these flags. Raises ValueError if that could harm other projects."""
    if verb in _HARMS_OTHER_PROJECTS and _HARMS_OTHER_PROJECTS[verb](options):
        raise ValueError(
            f"`swarm {verb}` cannot be limited to one project and could affect others, so nothing was changed. "
            f"If you intend that, run it without {flags}."
        )
    if verb == "completion":  # it runs whenever a shell starts
        return ""
    return f"Ignoring {flags}: this command is not limited to one project."


class _Omitted(str):
    """An empty default. argparse converts it like a value that the user has typed."""


def refuse_empty_targets(parser: argparse.ArgumentParser) -> None:
    """An unset variable in a script must not select the default cluster, stack, host or backup."""
    for action in parser._actions:
        if action.dest.partition(" ")[0] in _TARGETS and action.nargs != 0:
            action.type = _not_empty(action.type if callable(action.type) else str)
            action.default = _Omitted() if action.default == "" else action.default


def _not_empty(convert: Callable[[str], Any]) -> Callable[[str], Any]:
    @functools.wraps(convert, updated=())  # argparse names the type in its errors
    def checked(text: str) -> Any:
        if isinstance(text, _Omitted):
            return text  # only the very same object counts as not given, beside an option that excludes it
        if not text.strip():
            raise argparse.ArgumentTypeError(
                "the value is empty; if it comes from a shell variable, check that the variable is set"
            )
        return convert(text)

    return checked


def positive(text: str) -> int:
    """The type of a count or a time in seconds."""
    if not text.isdecimal() or not int(text):
        raise argparse.ArgumentTypeError(f"{text!r} is not a number above 0")
    return int(text)


def add_allow(parser: argparse.ArgumentParser, **flags: str) -> None:
    """Give a verb --allow, and after it the released flags, each with the kinds that it allows."""
    summary = "go on despite this one finding, such as empty:BANNER; a refusal prints the words (repeatable)"
    parser.add_argument("--allow", action="append", default=[], metavar="KIND:SUBJECT", help=summary)
    for flag, kinds in flags.items():
        parser.add_argument(f"--{flag.replace('_', '-')}", action="store_true", help=f"allow every finding of: {kinds}")


def add_allow_mix(parser: argparse.ArgumentParser, summary: str = _ALLOW_MIX) -> None:
    parser.add_argument("--allow-mix", action="store_true", help=summary)


def add_drop_writes(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--drop-writes",
        action="store_true",
        help="discard what tasks have written to their own copies of mounted project folders",
    )


def add_needless(parser: argparse.ArgumentParser, *flags: str) -> None:
    """Accept flags of Compose that ask for what the verb does anyway."""
    parser.add_argument(*flags, action="store_true", help="already the default; accepted for compatibility")


def add_timeout(parser: argparse.ArgumentParser, awaited: str = "the services", seconds: int = 300) -> None:
    """For a verb that waits."""
    parser.add_argument(
        "--timeout",
        type=positive,
        default=seconds,
        metavar="SECONDS",
        help=f"maximum time to wait for {awaited} (default: {seconds})",
    )


def add_services(parser: argparse.ArgumentParser) -> None:
    """For a verb about some or all services."""
    parser.add_argument(
        "services", metavar="SERVICE", nargs="*", help="service names in the compose file (default: all)"
    )


def add_format(parser: argparse.ArgumentParser, default: str = "table") -> None:
    """Give a list the parameter `form`."""
    parser.add_argument(
        "--format", dest="form", choices=(default, "json"), default=default, help=f"output format (default: {default})"
    )
    parser.add_argument("--json", dest="form", action="store_const", const="json", help="print JSON")
