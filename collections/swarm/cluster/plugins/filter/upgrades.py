# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The filter for the duties in upgrade.yml."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from ..module_utils import host_duties
from ..module_utils.duties import Duty, describe_duties, list_later_releases


def duty_lines(duties: Sequence[Duty], since: str, unchecked: Sequence[str] = ()) -> list[str]:
    """Describe the duties. The `unchecked` hosts are named only if a release has duties for hosts."""
    are_needed = any(rule.release in list_later_releases(since) for rule in host_duties.DUTIES.rules)
    return describe_duties(duties, since, sorted(unchecked) if are_needed else ())


class FilterModule:
    def filters(self) -> dict[str, Callable[..., Any]]:
        return {"duty_lines": duty_lines}
