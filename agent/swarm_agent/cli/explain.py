"""`swarmctl explain SERVICE|TASK|NODE`: why a task waits, why it was moved or replaced, why a node is empty.

swarmctl explain web                   whether it matches its spec, why tasks wait, which were replaced and why
swarmctl explain web.2                 the newest task in this slot
swarmctl explain web.2.k3jx…           one task (also by id or id prefix)
swarmctl explain --kind node web       the node, if a service has the same name
"""

from __future__ import annotations

import argparse
from typing import Any
from urllib.parse import quote

from rich.console import Console
from rich.table import Column, Table

from .client import Agent

HELP = "explain the state of a service, task or node"
NODES = 20  # maximum number of nodes shown


def add_arguments(parser: argparse.ArgumentParser) -> None:
    what = "a name, an id, the beginning of an id, or SERVICE.SLOT"
    parser.add_argument("term", metavar="SERVICE|TASK|NODE", help=what)
    parser.add_argument("--kind", choices=("service", "task", "node"), default="", help="if a name is ambiguous")
    parser.add_argument("--json", action="store_true", help="the agent's answer as it is")


def run(agent: Agent, arguments: argparse.Namespace, console: Console) -> None:
    kind = f"?kind={arguments.kind}" if arguments.kind else ""
    answer = agent.json(f"/swarm-agent/v1/explain/{quote(arguments.term, safe='')}{kind}")
    if arguments.json:
        console.print_json(data=answer)
        return
    show(answer, console)


def show(answer: dict[str, Any], console: Console) -> None:
    """Print the facts, then the nodes, then the task history."""
    lines = [f"{answer['Kind']} {answer['Name']} ({answer['ID'][:12]})", *(f"  {fact}" for fact in answer["Facts"])]
    if answer["Nodes"]:
        lines.append("\nnodes for it:")
        for node in answer["Nodes"][:NODES]:
            lines.append(f"  {node['Hostname']}: {'; '.join(node['Objections']) or 'could take it'}")
        if len(answer["Nodes"]) > NODES:
            lines.append(f"  and {len(answer['Nodes']) - NODES} more (--json shows all)")
    console.print("\n".join(lines), soft_wrap=True)
    if answer["Story"]:
        console.print()
        console.print(history_table(answer["Story"]))


def history_table(steps: list[dict[str, Any]]) -> Table:
    """A table of tasks and why each was created, newest first."""
    table = Table(*(Column(name, no_wrap=True) for name in ("MADE", "TASK", "NODE", "STATE")), box=None, pad_edge=False)
    table.add_column("WHY", overflow="fold")
    for step in steps:
        name, _, task_id = step["Name"].rpartition(".")
        state, wanted = step["State"], step["DesiredState"]
        state = state if state == wanted else f"{state}, wanted {wanted}"
        made = step["CreatedAt"][:19].replace("T", " ")
        table.add_row(made, f"{name}.{task_id[:12]}", step.get("Hostname", ""), state, step["Why"])
    return table
