"""Writes docs/reference/labels.md. `--check` only compares.

Each label's place and level come from the label table, and its meaning from a guide's table or from `OTHERS`. A
guide's table begins with "Label of a service" or "Label of the cluster", and optionally the prefix that its rows omit.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from swarm_agent.model.limits import ALL
from swarm_client.rules import label_table
from swarm_client.rules.label_rules import Label

DOCS = Path(__file__).resolve().parent
PAGE = DOCS / "reference" / "labels.md"
TABLE = re.compile(r"^\| Label of (a service|the cluster)(?:: `(\S+)…`)? \|.*\n(?:\|.*\n)+", re.MULTILINE)
SERVICE, CLUSTER, NODE, INTERNAL = "a service", "the cluster", "a node", "internal"
HEAD = """# Labels

<!-- Written by docs/labels.py. Run `make reference` after a change. -->

Swarm's API has no fields for this project's features, so they use labels.
[Docker's own labels](../design/swarm-semantics.md#labels) keep their meaning.

"Level" is the [feature level](../reference/upgrades.md#the-feature-level) that the cluster needs for a label.

## Wrong labels

| Label | Example | Result |
| --- | --- | --- |
| one of these, on another object | `swarm.job.cron` on containers, a volume or a node | refused, with its place |
| a near miss in capitals, punctuation or up to two letters | `swarm.https.basic_auth` | refused, with the right name |
| the name of a guard without its group | `swarm.basic_auth`, `swarm.allow` | refused, with the right name |
| an unknown name in a reserved group | `swarm.publish.ip` | refused, with the group's names |
| any other name of the form `swarm.*` | `swarm.cronjob.enable` | a warning, because other tools use the prefix too |

On a service, the reserved groups are `backup`, `http`, `job`, `publish`, `task` and `update`. On the cluster they are
`http`, `limits` and `notify`, and on a node `http`.

A service that an older release stored with a wrong label keeps running. You can update it, scale it and roll it back;
each update gives a warning. `swarm deploy` and `swarm_stack` refuse a file with a near miss until you correct it.
A service's label on a file's volume gets a warning at its own line. If it is new, the mount's line gets a refusal too.

Docker's API has no warnings for volumes, nodes, secrets, configs and the cluster. So the `docker` CLI shows none for an
unknown name on them; Ansible's modules and `swarm deploy` do. A plain container gets warnings, but is never refused.
"""
SECTIONS = {
    SERVICE: (
        "## Services\n\nSet them with `docker service create --label`, or in a stack file's `deploy.labels`.\n"
        "In a [Compose project](../how-to/deploy.md), they also work under `labels` and in a `label_file`.\n"
        "Only `swarm.task.socket` also works on containers."
    ),
    CLUSTER: (
        "## The cluster\n\nEach guide names the command. "
        "Ansible has [`swarm_cluster`](../ansible/modules.md#swarm_cluster)."
    ),
    NODE: "## Nodes\n\nThe playbooks set those of the routers.",
    INTERNAL: "## Labels that the programs set\n\nDo not change them.",
}


class Row(NamedTuple):
    labels: str  # with spaces between them
    meaning: str
    guide: str  # below docs/, without .md
    default: str = ""


OTHERS = {
    SERVICE: [
        Row("swarm.http.routes.NAME.LABEL", "a label of a further route", "reference/routes"),
        Row(
            "swarm.http.send_proxy",
            "`true`: your own proxy gets the PROXY protocol on port 443",
            "reference/routes",
            "`false`",
        ),
    ],
    CLUSTER: [
        Row("swarm.encryption", "`on`: all traffic between hosts is encrypted", "reference/encryption", "off"),
        Row("swarm.images", "`off`: hosts give each other no images", "reference/images", "on"),
        Row("swarm.rebalance", "`auto`: tasks move for balance without a command", "reference/services", "off"),
        Row("swarm.volumes", "the default for the label of services", "reference/volumes"),
        Row("swarm.volumes.keep_old", "how long the source of a move keeps its copy", "reference/volumes", "7 days"),
        *(
            Row(limit.label, f"the largest number of {limit.what}", "reference/limits", limit.show(limit.most))
            for group in ALL.values()
            for limit in group
            if limit.label
        ),
    ],
    NODE: [
        Row(
            "swarm.build.memory", "the memory of all builds: a size, or `unlimited`", "reference/builds", "what is free"
        ),
        Row("swarm.http.router", "makes the node a router", "reference/routes"),
        Row("swarm.cluster.leaving", "makes the router's health address fail", "reference/routes"),
        Row("swarm.volumes", "`abandon` lets you remove the node although it owns volumes", "reference/volumes"),
    ],
    INTERNAL: [
        Row("swarm.agent.reboot", "on a node's engine: why the host needs a reboot", "reference/reboots"),
        Row("swarm.agent.version", "on a node's engine: the agent's version", "reference/compatibility"),
        Row("swarm.cluster.content", "on a secret or config: a hash of its content", "ansible/modules"),
        Row("swarm.cluster.reboot", "on a node: a reboot has begun", "reference/reboots"),
        Row("swarm.cluster.registry_login", "on a service: a hash of its credentials", "reference/images"),
        Row(
            "swarm.cluster.restore",
            "on the cluster: `swarm restore` has not finished, or was a trial",
            "reference/restore",
        ),
        Row("swarm.cluster.upgrade", "on a node: the upgrade has drained it", "reference/upgrades"),
        Row(
            "swarm.content.image swarm.content.task",
            "on a content folder's holder and copies",
            "reference/project-folders",
        ),
        Row("swarm.deploy.data", "on a job: the data that its last run has seen", "reference/deploy"),
        Row("swarm.deploy.holder", "on a stack's lock: who deploys", "reference/deploy"),
        Row("swarm.proof.folder", "on the container of a proof: its scratch folder", "reference/proofs"),
        Row("swarm.run.of swarm.run.stack swarm.run.detached", "on the job of `swarm run`", "reference/daily-work"),
        Row(
            "swarm.volumes.files swarm.volumes.files.order",
            "on a mount: a merged folder's files",
            "reference/project-folders",
        ),
        Row("swarm.volumes.folder", "on a mount that replaces an anonymous volume", "reference/deploy-data"),
        Row("swarm.volumes.holder", "on the container that keeps idle volumes from a prune", "reference/volumes"),
        Row(
            "swarm.volumes.path swarm.volumes.owner",
            "on a mount: a folder's path and first owner",
            "reference/project-folders",
        ),
    ],
}
"""The meanings of the labels that no table of a guide has."""


def rows_of(guide: Path, owner: str) -> Iterator[Row]:
    page = guide.relative_to(DOCS).with_suffix("").as_posix()
    text = guide.read_text().replace("](#", f"]({guide.name}#")
    text = re.sub(r"\]\((?=[\w-]+\.md)", f"](../{guide.parent.name}/", text)  # the rows move to another folder
    for table in TABLE.finditer(text):
        if table[1] != owner:
            continue
        titles, _, *lines = ([cell.strip() for cell in line.split("|")[1:-1]] for line in table[0].splitlines())
        for line in lines:
            cells = dict(zip(titles, line, strict=True))
            labels = " ".join((table[2] or "") + name for name in re.findall(r"`(\S+)`", line[0]))
            if "*" not in labels:  # such a row points to another table
                yield Row(labels, cells.get("Meaning") or cells["Value"], page, cells.get("Default", ""))


def labels_in(owner: str) -> dict[str, Label]:
    """The table's rows for one section. The labels of further routes share one line."""
    found: dict[str, Label] = {}
    for label in label_table.TABLE.rows:
        if owner == (INTERNAL if label.is_internal else label.place.value):
            found.setdefault(re.sub(r"(?<=routes\.NAME\.).*", "LABEL", label.name), label)
    return found


def level_text(label: Label) -> str:
    return "; ".join([str(label.level), *(f"{level} for `{value}`" for value, level in label.levels_by_value)])


def described(owner: str) -> list[Row]:
    """The rows of a section. Raises ValueError unless they have exactly the table's labels."""
    rows = [row for guide in DOCS.glob("*/*.md") for row in rows_of(guide, owner)]
    in_guides = {name for row in rows for name in row.labels.split()}
    rows += [row for row in OTHERS[owner] if in_guides.isdisjoint(row.labels.split())]
    names = {name for row in rows for name in row.labels.split()}
    if differing := names ^ labels_in(owner).keys():
        raise ValueError(f"rules/label_table.py and the guides disagree about {', '.join(sorted(differing))}")
    return sorted(rows)


def section(owner: str) -> str:
    rows, known = described(owner), labels_in(owner)
    lines = [["Label", "Guide", "Level", "Meaning", "Default"], ["---"] * 5]
    for row in rows:
        names = row.labels.split()
        levels = ", ".join(dict.fromkeys(level_text(known[name]) for name in names))
        labels = ", ".join(f"`{name}`" for name in names)
        lines.append([labels, f"[{Path(row.guide).name}](../{row.guide}.md)", levels, row.meaning, row.default])
    width = 5 if any(row.default for row in rows) else 4
    return f"{SECTIONS[owner]}\n\n" + "".join(f"| {' | '.join(line[:width])} |\n" for line in lines)


def main() -> int:
    wanted = "\n".join([HEAD, *map(section, SECTIONS)])
    if sys.argv[1:] == ["--check"]:
        return int(wanted != PAGE.read_text())
    PAGE.write_text(wanted)
    return 0


if __name__ == "__main__":
    sys.exit(main())
