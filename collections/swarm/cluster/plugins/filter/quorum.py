# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The filter that plans the recovery of a quorum. The decision logic is in module_utils."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.operations.quorum_plan import make_plan


class FilterModule:
    """The filter plugin's entry point."""

    def filters(self) -> dict[str, Callable[..., Any]]:
        """Return the filters by name."""
        return {"quorum_plan": make_plan}
