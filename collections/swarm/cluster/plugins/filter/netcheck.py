# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Filters that evaluate the netcheck reports of all hosts."""

from __future__ import annotations

from ansible_collections.swarm.cluster.plugins.module_utils.netcheck import evaluate, report_text


class FilterModule:
    """The filter plugin's entry point."""

    def filters(self):
        """Return the filters by name."""
        return {"netcheck_findings": evaluate, "netcheck_text": report_text}
