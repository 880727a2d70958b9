"""`swarmctl update pause|continue SERVICE`: pause or resume a service's update.

Updated tasks keep the new version. The others keep the old one until the update continues.
`docker service rollback SERVICE` reverts a paused update.
"""

from __future__ import annotations

import argparse
from urllib.parse import quote

from rich.console import Console

from .client import Agent

HELP = "pause or continue the update of a service"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("action", choices=("pause", "continue"))
    parser.add_argument("service", metavar="SERVICE", help="name or id")


def run(agent: Agent, arguments: argparse.Namespace, console: Console) -> None:
    agent.call("POST", f"/swarm-agent/v1/services/{quote(arguments.service, safe='')}/{arguments.action}")
    console.print(f"the update of {arguments.service} {'is paused' if arguments.action == 'pause' else 'continues'}")
