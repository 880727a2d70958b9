"""How `swarm` and `swarmctl` declare their verbs. Every run of `swarm` imports this, so it needs no library."""

from __future__ import annotations

import argparse
import inspect
from collections.abc import Callable, Iterator
from typing import Any, NoReturn, TypeAlias

Commands: TypeAlias = "argparse._SubParsersAction[Any]"

USAGE_ERROR = 2  # argparse's exit code


class Parser(argparse.ArgumentParser):
    """Prints descriptions as they are written, and answers an unknown verb with the nearest one."""

    def __init__(self, **options: Any) -> None:
        super().__init__(**{"formatter_class": argparse.RawDescriptionHelpFormatter, **options})

    def error(self, message: str) -> NoReturn:
        """Without a verb, the help says more than the complaint."""
        if verbs_of(self) and message.endswith("required: COMMAND"):
            self.exit(USAGE_ERROR, self.format_help())
        super().error(message)

    def _check_value(self, action: argparse.Action, value: Any) -> None:
        if isinstance(action, argparse._SubParsersAction) and value not in action.choices:
            nearest = " or ".join(f"`{it}`" for it in _nearest(self, value))
            remedy = f"Did you mean {nearest}?" if nearest else f"See `{self.prog} --help`."
            self.exit(USAGE_ERROR, f"error: `{self.prog}` has no command {value!r}. {remedy}\n")
        super()._check_value(action, value)


def _nearest(parser: argparse.ArgumentParser, word: str) -> list[str]:
    """The commands further down that have this very name, as `host drain` for `drain`. Or else the most similar."""
    import difflib

    if further_down := [it.prog for it in below(parser) if it.prog.endswith(f" {word}")]:
        return further_down[:3]
    return [f"{parser.prog} {name}" for name in difflib.get_close_matches(word.lower(), verbs_of(parser), n=1)]


def add_verb(commands: Commands, name: str, run: Callable[..., Any], summary: str) -> argparse.ArgumentParser:
    """Declare a verb. The docstring of `run` is its help text. Its parameters name what it needs: any argument of
    the returned parser, and what the program offers, such as `client` and `console`."""
    parser: Parser = commands.add_parser(name, help=summary, description=inspect.getdoc(run))
    parser.set_defaults(run=run)
    return parser


def add_group(commands: Commands, name: str, summary: str, description: str | None = None) -> Commands:
    """Declare a verb that only has further verbs."""
    description = description or f"{summary[0].upper()}{summary[1:]}."
    parser: Parser = commands.add_parser(name, help=summary, description=description)
    return parser.add_subparsers(required=True, metavar="COMMAND")


def add_json(parser: argparse.ArgumentParser) -> None:
    """Give a list the option --json, as the parameter `as_json`."""
    parser.add_argument("--json", dest="as_json", action="store_true", help="print JSON")


def find_commands(parser: argparse.ArgumentParser) -> Commands | None:
    """Return what holds the verbs of a group; None for a verb without further ones."""
    return next((it for it in parser._actions if isinstance(it, argparse._SubParsersAction)), None)


def verbs_of(parser: argparse.ArgumentParser) -> dict[str, argparse.ArgumentParser]:
    """The parsers directly below this one, by their names."""
    commands = find_commands(parser)
    return commands.choices if commands is not None else {}


def below(parser: argparse.ArgumentParser) -> Iterator[argparse.ArgumentParser]:
    """The parsers of all commands below this one."""
    for inner in dict.fromkeys(verbs_of(parser).values()):
        yield inner
        yield from below(inner)
