# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The filter that compares the cluster's networks with all hosts. The decision logic is in module_utils."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from ..module_utils.swarm_client.rules.overlaps import report_overlaps


def subnet_report(facts: Mapping[str, Mapping[str, Any]], pools: Sequence[str] = (), size: int = 0) -> dict[str, Any]:
    """Take facts by host. Return them with findings about subnets added, and the warnings."""
    findings, warnings = report_overlaps(facts, pools or (), int(size or 0))
    hosts = {name: {**own, "findings": [*own["findings"], *findings.get(name, [])]} for name, own in facts.items()}
    return {"facts": hosts, "warnings": warnings}


class FilterModule:
    """The filter plugin's entry point."""

    def filters(self) -> dict[str, Callable[..., Any]]:
        """Return the filters by name."""
        return {"subnet_report": subnet_report}
