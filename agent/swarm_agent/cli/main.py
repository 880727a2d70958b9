"""Entry point of `swarmctl`."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from types import ModuleType
from typing import TextIO

from rich.console import Console

from . import dns, explain, image, members, mesh, rebalance, snapshot, status, top, ui, update
from .client import Agent, CommandError

# Each module has HELP and run(agent, arguments, console), which raises CommandError. add_arguments(parser) is optional.
VERBS: dict[str, ModuleType] = {
    "status": status,
    "top": top,
    "explain": explain,
    "rebalance": rebalance,
    "update": update,
    "image": image,
    "members": members,
    "snapshot": snapshot,
    "dns": dns,
    "mesh": mesh,
    "ui": ui,
}

DEFAULT_SOCKET = Path("/run/swarm-agent/docker.sock")
UNFOLDED = 400  # output width when not on a terminal: wider than any row


def build_parser() -> argparse.ArgumentParser:
    """The command line: `swarmctl [--socket PATH] VERB …`."""
    parser = argparse.ArgumentParser(prog="swarmctl", description="Asks the cluster agent on this host.")
    parser.add_argument("--socket", type=Path, default=DEFAULT_SOCKET, help="the agent's socket (default: %(default)s)")
    verbs = parser.add_subparsers(dest="verb", required=True, metavar="VERB")
    for name, module in VERBS.items():
        verb = verbs.add_parser(name, help=module.HELP, description=module.__doc__)
        verb.formatter_class = argparse.RawDescriptionHelpFormatter
        if hasattr(module, "add_arguments"):
            module.add_arguments(verb)
    return parser


def console_for(stream: TextIO) -> Console:
    """Create a console. It wraps lines on a terminal, but keeps each row on one line in a file or pipe."""
    return Console(file=stream, width=None if stream.isatty() else UNFOLDED, highlight=False, markup=False, emoji=False)


def main(argv: list[str] | None = None) -> None:
    """Run one command; on failure, print the error to stderr and exit with code 1."""
    arguments = build_parser().parse_args(argv)
    try:
        VERBS[arguments.verb].run(Agent(arguments.socket), arguments, console_for(sys.stdout))
    except CommandError as error:
        sys.exit(f"swarmctl: {error}")


if __name__ == "__main__":
    main()
