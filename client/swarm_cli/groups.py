"""Sorts the verbs by purpose, for `swarm --help` and the reference."""

from __future__ import annotations

from .arguments import Commands

GROUPS = {
    "Deploy a project": ("deploy", "up", "config", "env", "secret", "history", "rollback", "cancel", "down", "preview"),
    "Work with its services": (
        "ls", "ps", "logs", "exec", "run", "job", "cp", "forward", "restart", "stop", "start", "scale", "maintenance",
    ),
    "See what happens": ("status", "explain", "stats", "top", "ui", "notify"),
    "Keep data safe": ("backup", "volume", "state", "offsite", "restore", "recover"),
    "Set up servers": ("init", "host", "disk", "upgrade", "access", "encryption"),
    "Adjust the cluster": ("route", "image", "rebalance", "update", "limits"),
    "Set up this machine": ("cluster", "docker", "completion"),
}  # fmt: skip
UNLISTED = ("dns", "members", "mesh")
"""Verbs that look into one host. They work, but the help leaves them out."""


def grouped(commands: Commands) -> dict[str, dict[str, str]]:
    """For each group's title, its verbs with their summaries."""
    summaries = {action.dest: action.help or "" for action in commands._choices_actions}
    return {title: {it: summaries[it] for it in verbs if it in summaries} for title, verbs in GROUPS.items()}


def overview(commands: Commands) -> str:
    """The list of verbs in the help."""
    sections = []
    for title, verbs in grouped(commands).items():
        lines = [f"  {verb:13}{summary}" for verb, summary in verbs.items()]
        sections.append("\n".join([f"{title}:", *lines]))
    return "\n\n".join(sections)
