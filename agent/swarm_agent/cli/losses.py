"""`swarmctl explain --lose`."""

from __future__ import annotations

from urllib.parse import quote

from rich.console import Console

from swarm_agent.model.words import one_line

from .client import Agent

_STYLES = {"bad": "red", "warning": "yellow", "ok": ""}
_LONGEST = 2000


def show_losses(agent: Agent, console: Console, host: str, as_json: bool) -> None:
    """Without a host, show each that is up."""
    report = agent.json(f"/swarm-agent/v1/losses/{quote(host, safe='')}".rstrip("/"))
    if as_json:
        console.print_json(data=report)
        return
    for one in report["Hosts"]:
        console.print(f"If {one_line(one['Hostname'], _LONGEST)} is lost:", style="bold")
        for finding in one["Findings"]:
            severity, text, remedy = (one_line(finding[key], _LONGEST) for key in ("Severity", "Text", "Remedy"))
            console.print(f"  {severity:8} {text}", style=_STYLES.get(severity), soft_wrap=True)
            if remedy:
                console.print(f"  {'':8} remedy: {remedy}", soft_wrap=True)
        console.print()
    console.print(f"{one_line(report['Summary'], _LONGEST)}.", soft_wrap=True)
