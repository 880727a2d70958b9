# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Decides whether a run has the hosts that a playbook needs. Ansible skips a play without hosts, and succeeds.

The inventory and the run may also serve the user's own plays. A limit or a group that is meant for them is no mistake.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from difflib import get_close_matches
from pathlib import Path
from typing import NamedTuple

import yaml

CLUSTER = "managers:workers"


class Run(NamedTuple):
    """One run of ansible-playbook, as one of our playbooks sees it."""

    groups: Mapping[str, Sequence[str]]
    sources: Sequence[str]
    missing_sources: Sequence[str]
    pattern: str  # the playbook needs one of its hosts
    needed: Sequence[str]  # these hosts
    works_on_all: bool
    limit: Sequence[str] | None  # the hosts that --limit leaves
    other_plays: Sequence[str]  # the host patterns of the user's own plays


def list_other_plays(playbooks: Iterable[str], folder: Path, own_folder: Path) -> list[str]:
    """Return the host pattern of each play that is not ours. A playbook that cannot be read counts as one play."""
    patterns = []
    for name in playbooks:
        path = (folder / name).resolve()
        if name.startswith("swarm.cluster.") or path.parent == own_folder:
            continue
        try:
            plays = yaml.load(path.read_bytes(), yaml.BaseLoader)  # this loader accepts tags such as !vault
        except (OSError, yaml.YAMLError):
            plays = None
        for play in plays if isinstance(plays, list) else [{}]:
            imported = [value for key, value in play.items() if key.endswith("import_playbook")]
            patterns += list_other_plays(imported, path.parent, own_folder) if imported else [str(play.get("hosts"))]
    return patterns


def find_misspelt_groups(run: Run) -> list[str]:
    """Return the groups with almost the name workers whose hosts are not in the cluster, and that no play names."""
    members = {*run.groups.get("managers", ()), *run.groups.get("workers", ())}
    in_use = re.findall(r"[\w-]+", " ".join(run.other_plays))
    strangers = [name for name, hosts in run.groups.items() if name not in in_use and not members.issuperset(hosts)]
    # A longer name such as ci_workers is no slip.
    candidates = [name for name in strangers if "workers" not in name]
    return [name for name in candidates if get_close_matches(name.lower(), ["workers"], 1, 0.85)]


def check_run(run: Run) -> tuple[list[str], list[str]]:
    """Return the problems and the warnings."""
    if run.missing_sources:
        return [f"The inventory {', '.join(run.missing_sources)} does not exist. Check the path after -i."], []
    is_left_out = run.limit is not None and set(run.needed).isdisjoint(run.limit)
    if is_left_out and run.other_plays:
        return [], [f"--limit includes no host of {run.pattern}, so the cluster's plays for them are skipped."]
    inventory = f"The inventory {', '.join(run.sources)}"
    if run.pattern.startswith("managers") and not run.groups.get("managers"):
        advice = "Add your hosts as in inventories/three-nodes.yml, or choose another file with -i."
        return [f"{inventory} has no host in the group managers. {advice}"], []
    if not run.needed:
        return [f"{inventory} has no host {run.pattern}."], []
    if is_left_out:
        return [f"--limit leaves this playbook nothing to do. Add one of {', '.join(run.needed)}, or omit --limit."], []
    misspelt = find_misspelt_groups(run) if run.works_on_all else []
    slips = [f"The hosts of the group {name} are not in the cluster (did you mean workers?)." for name in misspelt]
    if slips and "workers" not in run.groups:
        return [*slips, "If that is intended, add an empty group workers to the inventory."], []
    return [], slips if run.groups.get("workers") else []
