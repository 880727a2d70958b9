"""`swarmctl rebalance [SERVICE]`: spread the tasks of replicated services over the nodes again, one by one.

    swarmctl rebalance --dry-run          show what would move, and why; change nothing
    swarmctl rebalance                    move tasks, except those that keep data on their node
    swarmctl rebalance web                move tasks of this service, even if they keep data on their node
    swarmctl rebalance --auto on|off      rebalance automatically and gradually when nodes join or leave

A service that updates start-first is moved start-first. `swarmctl explain SERVICE` shows the progress.
"""

from __future__ import annotations

import argparse
from typing import Any

from rich.console import Console
from rich.table import Table

from swarm_agent.model.extensions import REBALANCE

from .client import Agent, CommandError

HELP = "spread tasks over the nodes again"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("service", metavar="SERVICE", nargs="?", default="", help="only this one")
    parser.add_argument("--dry-run", action="store_true", help="only say what would be moved")
    parser.add_argument("--auto", choices=("on", "off"), help="whether the cluster does it by itself")


def run(agent: Agent, arguments: argparse.Namespace, console: Console) -> None:
    if arguments.auto is not None:
        if arguments.service or arguments.dry_run:
            raise CommandError("--auto is a setting of the cluster; give neither a service nor --dry-run with it")
        agent.set_label(REBALANCE, "auto" if arguments.auto == "on" else "")
        console.print(f"automatic rebalancing is {arguments.auto}")
        return
    request = {"Service": arguments.service, "DryRun": arguments.dry_run}
    show(agent.json("/swarm-agent/v1/rebalance", request), arguments.dry_run, console)


def show(answer: dict[str, Any], dry_run: bool, console: Console) -> None:
    """Print the moves and the skipped services."""
    moves = answer["Moves"]
    if moves:
        table = Table("SERVICE", "SLOT", "FROM", "TO", "BECAUSE", box=None, pad_edge=False)
        for move in moves:
            table.add_row(move["Service"], str(move["Slot"]), move["Source"], move["Target"], move["Reason"])
        console.print(table)
    word = "would be moved" if dry_run else "are being moved, one of a service at a time"
    nothing = "nothing to move now" if answer["LeftAlone"] else "all services are balanced"
    console.print(f"{len(moves)} tasks {word}" if moves else nothing)
    for left in answer["LeftAlone"]:
        console.print(f"left alone: {left['Service']}: {left['Reason']}", soft_wrap=True)
