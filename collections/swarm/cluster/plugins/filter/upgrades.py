# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The filter for the duties in upgrade.yml."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from ..module_utils.duties import describe_duties


class FilterModule:
    def filters(self) -> dict[str, Callable[..., Any]]:
        return {"duty_lines": describe_duties}
