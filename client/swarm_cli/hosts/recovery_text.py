"""Prints the plan and the result of playbooks/tasks/recover_nodes.yml."""

from __future__ import annotations

from swarm_cli.output import Output
from swarm_client.api.errors import ClientError

from .report import Report, Result


def fact(report: Report, name: str) -> Result:
    """The fact that one host of a playbook has set. Raises ClientError if that host was lost meanwhile."""
    for facts in report.facts.values():
        if name in facts:
            return dict(facts[name])
    raise ClientError("the playbook has ended early; run the same command again")


def show_plan(plan: Result, output: Output) -> None:
    """Raises ClientError if the plan has refusals."""
    for line in plan["lines"]:
        output.line(f"  {line}")
    if plan["refusals"]:
        raise ClientError("\n".join(["nothing was changed:", *plan["refusals"]]))


def show_done(done: Result, output: Output) -> None:
    """Say which data the volumes have, and what is left to do."""
    for line in done["lines"]:
        output.line(line)
