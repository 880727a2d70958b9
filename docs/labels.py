"""Writes docs/guide/labels.md from the guides' tables of labels. `--check` only compares.

Such a table begins with "Label of a service" or "Label of the cluster", and optionally the prefix that its rows omit.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from swarm_agent.model.limits import ALL

PAGE = Path(__file__).resolve().parent / "guide" / "labels.md"
TABLE = re.compile(r"^\| Label of (a service|the cluster)(?:: `(\S+)…`)? \|.*\n(?:\|.*\n)+", re.MULTILINE)
SERVICE, CLUSTER, NODE, INTERNAL = "a service", "the cluster", "a node", "internal"
HEAD = """# Labels

<!-- Written by docs/labels.py. Run `make reference` after a change. -->

Swarm's API has no fields for this project's features, so they use labels.
[Docker's own labels](../design/swarm-semantics.md#labels) keep their meaning.
"""
SECTIONS = {
    SERVICE: "## Services\n\nSet them in a compose file's `deploy.labels`, or with `docker service create --label`.",
    CLUSTER: "## The cluster\n\nEach guide names the command. Ansible has [`swarm_cluster`](modules.md#swarm_cluster).",
    NODE: "## Nodes\n\nThe playbooks set them.",
    INTERNAL: "## Labels that the programs set\n\nDo not change them.",
}


class Row(NamedTuple):
    labels: str  # with spaces between them
    meaning: str
    guide: str
    default: str = ""


OTHERS = {
    SERVICE: [
        Row("swarm.http.routes.NAME.LABEL", "a label of a further route", "routes"),
        Row("swarm.http.send_proxy", "`true`: your own proxy gets the PROXY protocol on port 443", "routes", "`false`"),
    ],
    CLUSTER: [
        Row("swarm.images", "`off`: hosts give each other no images", "registries", "on"),
        Row("swarm.rebalance", "`auto`: tasks move for balance without a command", "services", "off"),
        Row("swarm.volumes", "the default for the label of services", "volumes"),
        Row("swarm.volumes.keep_old", "how long the source of a move keeps its copy", "volumes", "7 days"),
        *(
            Row(limit.label, f"the largest number of {limit.what}", "limits", limit.show(limit.most))
            for group in ALL.values()
            for limit in group
            if limit.label
        ),
    ],
    NODE: [
        Row("swarm.http.router", "makes the node a router", "https"),
        Row("swarm.cluster.leaving", "makes the router's health address fail", "https"),
    ],
    INTERNAL: [
        Row("swarm.agent.version", "on a node's engine: the agent's version", "compatibility"),
        Row("swarm.cluster.content", "on a secret or config: a hash of its content", "modules"),
        Row("swarm.cluster.registry_login", "on a service: a hash of its credentials", "registries"),
        Row("swarm.content.image swarm.content.task", "on a content folder's holder and copies", "project-folders"),
        Row("swarm.deploy.holder", "on a stack's lock: who deploys", "deploy"),
        Row("swarm.run.of swarm.run.stack swarm.run.detached", "on the job of `swarm run`", "daily-work"),
        Row("swarm.volumes.folder", "on a mount that replaces an anonymous volume", "deploy"),
        Row("swarm.volumes.holder", "on the container that keeps idle volumes from a prune", "volumes"),
        Row("swarm.volumes.path swarm.volumes.owner", "on a mount: a folder's path and first owner", "project-folders"),
    ],
}
"""The labels that no table of a guide has."""


def rows_of(guide: Path, owner: str) -> Iterator[Row]:
    for table in TABLE.finditer(guide.read_text().replace("](#", f"]({guide.name}#")):
        if table[1] != owner:
            continue
        titles, _, *lines = ([cell.strip() for cell in line.split("|")[1:-1]] for line in table[0].splitlines())
        for line in lines:
            cells = dict(zip(titles, line, strict=True))
            labels = " ".join((table[2] or "") + name for name in re.findall(r"`(\S+)`", line[0]))
            if "*" not in labels:  # such a row points to another table
                yield Row(labels, cells.get("Meaning") or cells["Value"], guide.stem, cells.get("Default", ""))


def section(owner: str) -> str:
    rows = sorted([*OTHERS[owner], *(row for guide in PAGE.parent.glob("*.md") for row in rows_of(guide, owner))])
    lines = [["Label", "Guide", "Meaning", "Default"], ["---"] * 4]
    for row in rows:
        labels = ", ".join(f"`{label}`" for label in row.labels.split())
        lines.append([labels, f"[{row.guide}]({row.guide}.md)", row.meaning, row.default])
    width = 4 if any(row.default for row in rows) else 3
    return f"{SECTIONS[owner]}\n\n" + "".join(f"| {' | '.join(line[:width])} |\n" for line in lines)


def main() -> int:
    wanted = "\n".join([HEAD, *map(section, SECTIONS)])
    if sys.argv[1:] == ["--check"]:
        return int(wanted != PAGE.read_text())
    PAGE.write_text(wanted)
    return 0


if __name__ == "__main__":
    sys.exit(main())
