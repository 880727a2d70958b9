# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The filter that words a playbook's advice for Ansible, or for the command swarm if that runs the playbook."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from ..module_utils.swarm_client.rules.remedies import Action


def word_remedy(action: str, *arguments: object) -> str:
    """Word an action with its arguments."""
    return str(Action[action.upper()](*map(str, arguments)))


class FilterModule:
    """The filter plugin's entry point."""

    def filters(self) -> dict[str, Callable[..., Any]]:
        """Return the filters by name."""
        return {"remedy": word_remedy}
