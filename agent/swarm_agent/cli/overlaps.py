"""The part of `swarmctl status` that reports networks which collide with the hosts' own addresses and routes."""

from __future__ import annotations

from rich.console import Console

from .client import Agent


def show_overlaps(agent: Agent, console: Console) -> None:
    """Print each overlap with the way out."""
    for overlap in agent.optional("/swarm-agent/v1/overlaps") or ():
        word = "error" if overlap["Vital"] else "warning"
        console.print(f"{word}: {overlap['Problem']}\n  {overlap['Remedy']}", soft_wrap=True, markup=False)
