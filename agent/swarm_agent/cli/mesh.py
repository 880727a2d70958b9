"""`swarmctl mesh`: every published port and VIP that this host balances, with the tasks behind it.

    swarmctl mesh                all
    swarmctl mesh 8080           one published port
    swarmctl mesh web            the ports and VIPs of service "web"
    swarmctl mesh --json         the same as JSON

A "draining" task keeps its connections and gets no new ones: it is stopping, or not ready yet.
"""

from __future__ import annotations

import argparse
from typing import Any

from rich.console import Console
from rich.table import Table

from .client import Agent, CommandError

HELP = "show published ports and VIPs as this host has programmed them"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("what", metavar="PORT|VIP|SERVICE", nargs="?", default="", help="show only this")
    parser.add_argument("--json", action="store_true", help="print JSON")


def run(agent: Agent, arguments: argparse.Namespace, console: Console) -> None:
    """Print the report. Raises CommandError if nothing matches."""
    report = agent.json("/swarm-agent/v1/mesh")
    shown = [item for item in report["frontends"] if matches(item, arguments.what)]
    if arguments.what and not shown:
        raise CommandError(f"no published port, VIP or service {arguments.what} is balanced on this host")
    if arguments.json:
        console.print_json(data={**report, "frontends": shown})
        return
    console.print(heading(report), soft_wrap=True)
    for kind, texts in (("failed", report["failures"]), ("left out", report["problems"])):
        for text in texts:
            console.print(f"{kind}: {text}", soft_wrap=True)
    if shown:
        console.print(table(shown, report["balancer"]))


def matches(frontend: dict[str, Any], what: str) -> bool:
    """Whether `what` is the frontend's port or address, or a service behind it."""
    name = frontend["name"]
    names = (name, name.partition("/")[0], name.partition(" ")[0])
    return not what or what in names or any(what == backend["service"] for backend in frontend["backends"])


def heading(report: dict[str, Any]) -> str:
    """Two lines: the balancer with its rule counts, then this host and the other hosts."""
    counts = f"{report['rules']} iptables rules"
    if report["services"]:
        counts += f", {report['services']} IPVS services with {report['destinations']} destinations"
    others = sorted(address for node, address in report["hosts"].items() if node != report["node_id"])
    return (
        f"balancer: {report['balancer']} ({report['reason']}); {counts}\n"
        f"this host: {report['underlay']}, MTU {report['mtu']}; others: {', '.join(others) or 'none'}"
    )


def table(frontends: list[dict[str, Any]], balancer: str) -> Table:
    """A line for each task; ports and VIPs are named once."""
    found = Table("port / VIP", "network", "programmed", "task", "address", "on", "state")
    if balancer == "ipvs":
        found.add_column("connections", justify="right")
    for frontend in frontends:
        head = [frontend["name"], frontend["network"], frontend["programmed"]]
        for backend in frontend["backends"]:
            host = "here" if backend["here"] else backend["host"] or backend["node_id"]
            task = f"{backend['service']}.{backend['slot']}" if backend["slot"] else backend["service"]
            cells = [*head, f"{task}  {backend['task_id'][:12]}", backend["address"], host, backend["state"]]
            if balancer == "ipvs":
                cells.append("" if backend["connections"] is None else str(backend["connections"]))
            found.add_row(*cells)
            head = ["", "", ""]
    return found
