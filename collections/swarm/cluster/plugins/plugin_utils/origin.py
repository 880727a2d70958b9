# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Says who deploys which commit, for the history of a stack."""

from __future__ import annotations

import subprocess

from ansible_collections.swarm.cluster.plugins.module_utils.deployment.lock import this_user


def origin_of(folder: str) -> dict[str, str]:
    """The commit ends in -dirty if the project's folder differs from it. Outside of git it is empty."""
    commit = _git(folder, "rev-parse", "--verify", "--quiet", "--short=12", "HEAD") if folder else ""
    is_dirty = commit and _git(folder, "--no-optional-locks", "status", "--porcelain", ".")
    return {"User": this_user(), "Commit": f"{commit}-dirty" if is_dirty else commit}


def _git(folder: str, *arguments: str) -> str:
    try:
        done = subprocess.run(
            ["git", "-C", folder, *arguments], stdin=subprocess.DEVNULL, capture_output=True, check=False
        )
    except OSError:
        return ""
    return done.stdout.decode(errors="replace").strip()
