# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""A filter that compares an agent's feature level with that of the hosts' cluster."""

from __future__ import annotations

import os
import tarfile
from collections.abc import Callable, Mapping
from typing import Any

from ansible.errors import AnsibleFilterError

from ..module_utils import feature_level


def level_refusal(facts: Mapping[str, Mapping[str, Any]], agent: str) -> str:
    """Why these hosts may not get this agent; "" if they may."""
    cluster = max((host.get("feature_level", 0) for host in facts.values()), default=0)
    if cluster <= feature_level.V0_3:
        return ""
    try:
        return feature_level.refusal(feature_level.of_agent(os.path.expanduser(agent)), cluster)
    except FileNotFoundError:
        return ""  # hosts that have this version need no archive, and the module swarm_agent checks again
    except (OSError, EOFError, tarfile.TarError) as error:
        raise AnsibleFilterError(f"cannot read the agent's archive {agent}: {error}") from None


class FilterModule:
    """The filter plugin's entry point."""

    def filters(self) -> dict[str, Callable[..., str]]:
        """Return the filters by name."""
        return {"level_refusal": level_refusal}
