# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Tells the agent's files from others. A folder that the inventory names may also be another program's."""

from __future__ import annotations

import os
from collections.abc import Collection
from pathlib import Path

STATE_FOLDERS = ("certificates", "images", "raft", "router", "usage", "worker")
STATE_FILES = ("state.json", "state.json.new", "raft-keys.json", "raft-keys.json.new")
ORIGINALS = "swarm-originals"  # see moved_data.py
_OWN_PREFIXES = ("swarm-reserve", "swarm-notes", ".swarm-agent-", ORIGINALS)


def _list_names(folder: str) -> list[str]:
    return sorted(os.listdir(folder)) if os.path.isdir(folder) else []


def find_taken_names(state_dir: str) -> list[str]:
    """Return the entries that have the names of the agent's state, although the folder shows no sign of an agent."""
    folder = Path(state_dir)
    is_member = (folder / "state.json").exists() and (folder / "certificates" / "node.key").exists()
    if is_member or folder.name == "swarm-agent":
        return []
    return [name for name in _list_names(state_dir) if name in STATE_FOLDERS + STATE_FILES]


def list_state_entries(state_dir: str) -> list[str]:
    """Return the names in a state folder that are the agent's."""
    common = () if find_taken_names(state_dir) else STATE_FOLDERS + STATE_FILES
    return [it for it in _list_names(state_dir) if it in common or it.startswith(_OWN_PREFIXES)]


def plan_removal(folder: str, own: Collection[str]) -> list[str]:
    """Return the paths to delete: the whole folder only if it is a plain one with nothing but the `own` names."""
    names = _list_names(folder)
    is_plain = os.path.isdir(folder) and not os.path.islink(folder) and not os.path.ismount(folder)
    if is_plain and set(names) <= set(own):
        return [folder]
    return [os.path.join(folder, name) for name in names if name in own]
