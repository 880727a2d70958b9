# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Reads the run's inventory, limit and playbooks for plugin_utils/run_scope.py."""

from __future__ import annotations

DOCUMENTATION = r"""
name: inventory_problems
short_description: Find out why a playbook would miss its hosts
description:
  - Finds a missing inventory, a misspelt group, and a C(--limit) that leaves a playbook nothing to do.
  - If the run has plays of your own, the limit may be meant for them. It then causes only a warning.
  - With C(--limit), call it in a play on all hosts.
version_added: 0.9.0
author:
  - swarm.cluster contributors (@swarm-cluster)
options:
  _terms:
    description: A pattern, of whose hosts the playbook needs one. Empty if it works on all managers and workers.
    type: list
    elements: str
    required: true
"""

EXAMPLES = r"""
- name: Check that the run has a manager
  ansible.builtin.assert:
    that: q('swarm.cluster.inventory_problems', 'managers') | length == 0
"""

RETURN = r"""
_raw:
  description: One message for each problem.
  type: list
  elements: str
"""

import os
from pathlib import Path
from typing import Any

from ansible import constants, context
from ansible.plugins.lookup import LookupBase, inventory_hostnames
from ansible.utils.display import Display

from ..plugin_utils import run_scope


class LookupModule(LookupBase):
    """The lookup plugin's entry point."""

    def run(self, terms: Any, variables: Any = None, **kwargs: Any) -> list[str]:
        """Return the problems, and print the warnings."""
        groups, sources = variables["groups"], variables.get("ansible_inventory_sources") or []
        configured = constants.config.get_config_value("DEFAULT_HOST_LIST")
        typed_paths = [source for source in sources if source not in configured and not set(source) & set(",@")]
        pattern = terms[0] or run_scope.CLUSTER
        known = {"groups": {"managers": [], "workers": [], **groups}}  # Ansible would warn about a missing group
        own_folder = Path(variables["playbook_dir"]).resolve()
        run = run_scope.Run(
            groups=groups,
            sources=sources,
            missing_sources=[path for path in typed_paths if not os.path.exists(path)],
            pattern=pattern,
            needed=inventory_hostnames.LookupModule(self._loader).run([pattern], known),
            works_on_all=not terms[0],
            limit=variables["ansible_play_hosts_all"] if variables.get("ansible_limit") else None,
            other_plays=run_scope.list_other_plays(context.CLIARGS.get("args") or (), Path.cwd(), own_folder),
        )
        problems, warnings = run_scope.check_run(run)
        for warning in warnings:
            Display().warning(warning)
        return problems
