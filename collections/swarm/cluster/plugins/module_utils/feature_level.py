# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Reads the feature level of an agent and of a host's cluster from files, so that no agent has to run."""

from __future__ import annotations

import glob
import json
import os
import re
import tarfile
from collections.abc import Mapping

LEVELS = "swarm_agent/model/levels.py"
"""Has the line `CURRENT = N`, from release 0.5 on."""
SIGNATURES = "swarm_agent/pki/row_signatures.py"
"""Exists from release 0.4 on."""
SHIPPED = "archives.json"
"""The collection's tarball has this list of built agents instead of the sources. All have the same level."""
V0_3, V0_4 = 1, 2


def of_agent(path: str) -> int:
    """The level of an agent's archive, or of the folder that holds its package. Raises OSError and TarError."""
    if shipped := _text(os.path.join(path, SHIPPED)):
        return of_agent(os.path.join(path, next(iter(json.loads(shipped).values()))["archive"]))
    if os.path.isdir(path):
        present = [name for name in (LEVELS, SIGNATURES) if os.path.exists(os.path.join(path, name))]
        return _level({name: _text(os.path.join(path, name)) for name in present})
    found = {}
    with tarfile.open(path) as archive:
        for member in archive:
            name = os.path.normpath(member.name)
            if name in (LEVELS, SIGNATURES) and (file := archive.extractfile(member)):
                found[name] = file.read().decode()
    return _level(found)


def _level(files: Mapping[str, str]) -> int:
    if line := re.search(r"^CURRENT = (\d+)$", files.get(LEVELS, ""), re.MULTILINE):
        return int(line[1])
    return V0_4 if SIGNATURES in files else V0_3


def of_installed(folder: str) -> int:
    """The level of the version that is installed in this folder; 0 if there is none."""
    packages = glob.glob(os.path.join(glob.escape(folder), "lib", "python*", "site-packages"))
    return of_agent(packages[0]) if packages else 0


def of_cluster(current: str = "/opt/swarm-agent/current", config: str = "/etc/swarm-agent/agent.toml") -> int:
    """The level of this host's cluster; 0 outside a cluster. `current` is the folder of the active version."""
    own = re.search(r"""^state_dir *= *["'](.*)["']""", _text(config), re.MULTILINE)
    try:
        state = json.loads(_text(os.path.join(own[1] if own else "/var/lib/swarm-agent", "state.json")))
    except ValueError:  # no state, or a damaged one, which the agent reports
        return 0
    # Release 0.4 stores no level, but its cluster cuts off an agent of 0.3.
    return int(state.get("level") or (V0_4 if of_installed(current) == V0_4 else V0_3))


def refusal(agent: int, cluster: int) -> str:
    """Why an agent of that level may not be installed; "" if it may."""
    if agent >= cluster:
        return ""
    return (
        f"The agent to install has feature level {agent}, but the cluster has level {cluster} and would refuse it. "
        "The running agents were left as they are. Use a newer release, and check swarm_agent_archive. Going back "
        "needs a state backup that the older release made, and loses later changes; see docs/reference/upgrades.md."
    )


def _text(path: str) -> str:
    """A file's content; "" if it cannot be read."""
    try:
        with open(path, encoding="utf-8", errors="replace") as file:
            return file.read()
    except OSError:
        return ""
