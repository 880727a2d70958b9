# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The filters that prepare the paths between hosts. The decision logic is in module_utils."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from ansible_collections.swarm.cluster.plugins.module_utils.path_findings import path_findings
from ansible_collections.swarm.cluster.plugins.module_utils.path_plan import admitted, path_plan


class FilterModule:
    """The filter plugin's entry point."""

    def filters(self) -> dict[str, Callable[..., Any]]:
        """Return the filters by name."""
        return {"path_admitted": admitted, "path_findings": path_findings, "path_plan": path_plan}
