# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The base of all action plugins. Only the controller knows how an option was typed, and whether it is from a vault."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import Any

from ansible.errors import AnsibleActionFail
from ansible.plugins.action import ActionBase
from ansible.plugins.loader import fragment_loader
from ansible.utils.plugin_docs import get_docstring
from ansible_collections.swarm.cluster.plugins.module_utils.hidden_diff import HIDDEN_OPTION
from ansible_collections.swarm.cluster.plugins.plugin_utils.sources import Sources
from ansible_collections.swarm.cluster.plugins.plugin_utils.typed_values import TypedValues

MODULES = Path(__file__).parent.parent / "modules"


class CheckedAction(ActionBase):
    """Runs on the controller. `hidden` has the texts that the module must keep out of its diff."""

    def run(self, tmp: Any = None, task_vars: Any = None) -> Any:
        """Check the task's options. Raises AnsibleActionFail."""
        result = super().run(tmp, task_vars)
        module = MODULES / f"{self._task.action.rpartition('.')[2]}.py"
        documentation = get_docstring(filename=str(module), fragment_loader=fragment_loader, plugin_type="module")[0]
        self.sources = sources = Sources(self._loader, task_vars)
        typed = TypedValues(sources)
        typed.check_options(self._task.args, documentation["options"])
        # no_log also hides why a task has failed.
        for warning in typed.warnings + (typed.problems if self._task.no_log else []):
            self._display.warning(warning)
        if typed.problems:
            raise AnsibleActionFail("\n".join(typed.problems))
        self.hidden = set(sources.list_vaulted(self._task.args, str(self._task.get_ds())))
        return result

    def call_module(self, options: dict[str, Any], task_vars: Any, in_background: bool = False) -> Any:
        """Return the module's result, or with `in_background` that of starting its job."""
        if in_background:  # Ansible writes the result there with mode 0644
            folder = self._remote_expand_user(self.get_shell_option("async_dir", default="~/.ansible_async"))
            self._low_level_execute_command(f"mkdir -p -m 700 {shlex.quote(folder)}")
        hidden = {HIDDEN_OPTION: sorted(self.hidden)} if self.hidden or self._loader._vault.secrets else {}
        return self._execute_module(module_args={**options, **hidden}, task_vars=task_vars, wrap_async=in_background)
