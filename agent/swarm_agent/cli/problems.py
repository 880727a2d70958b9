"""The part of `swarmctl status` that lists the problems that its tables do not show."""

from __future__ import annotations

from rich.console import Console

from .client import Agent, CommandError, NoAnswer

IN_TABLES = ("cluster", "node")


def show_problems(agent: Agent, console: Console) -> None:
    """Print each problem with its reason, the worst first. Only a manager knows them."""
    try:
        problems = agent.json("/swarm-agent/v1/ui/summary")["problems"]
    except NoAnswer:
        raise
    except CommandError as error:  # an older agent lacks the call
        console.print(f"problems of routes and volumes are unknown: {error}", soft_wrap=True, markup=False)
        return
    for problem in problems:
        if problem["kind"] not in IN_TABLES:
            word = "error" if problem["severity"] == "bad" else "warning"
            text = f"{word}: {problem['name']}: {problem['text']}\n  {problem['reason']}"
            console.print(text, soft_wrap=True, markup=False)
