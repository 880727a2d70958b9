"""Prints the commands, flags and choices of programs. names.py runs it with the packages of one release.

The argument is JSON: {PROGRAM: "MODULE:FUNCTION"}. Each program runs until it parses its arguments.
"""

from __future__ import annotations

import argparse
import json
import pkgutil
import sys
from collections.abc import Iterator


class Parsing(BaseException):
    """Carries the parser out of a program."""


def stop(parser: argparse.ArgumentParser, *_arguments: object, **_options: object) -> None:
    raise Parsing(parser)


def names(command: str, parser: argparse.ArgumentParser) -> Iterator[str]:
    yield f"command {command}"
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for word, inner in action.choices.items():
                yield from names(f"{command} {word}", inner)
        elif not action.option_strings:
            yield from (f"argument {command} {choice}" for choice in action.choices or ())
        elif action.dest != "help":
            for flag in action.option_strings:
                yield f"argument {command} {flag}"
                yield from (f"argument {command} {flag}={choice}" for choice in action.choices or ())


if __name__ == "__main__":
    argparse.ArgumentParser.parse_known_args = stop
    for program, entry in json.loads(sys.argv.pop()).items():
        try:
            pkgutil.resolve_name(entry)()
        except Parsing as parsing:
            print(*names(program, parsing.args[0]), sep="\n")
