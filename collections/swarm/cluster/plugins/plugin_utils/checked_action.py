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

from ..module_utils.hidden_diff import HIDDEN_OPTION
from .sources import Sources
from .typed_values import TypedValues

MODULES = Path(__file__).parent.parent / "modules"


def read_documented_options(module: str) -> Any:
    """Return the options in the documentation of one of this collection's modules."""
    path = str(MODULES / f"{module}.py")
    return get_docstring(filename=path, fragment_loader=fragment_loader, plugin_type="module")[0]["options"]


class CheckedAction(ActionBase):
    """Runs on the controller. `hidden` has the texts that the module must keep out of its diff."""

    def run(self, tmp: Any = None, task_vars: Any = None) -> Any:
        """Check the task's options. Raises AnsibleActionFail."""
        result = super().run(tmp, task_vars)
        self.sources = Sources(self._loader, task_vars)
        self.check_typed(self._task.args, read_documented_options(self._task.action.rpartition(".")[2]))
        self.hidden = set(self.sources.list_vaulted(self._task.args, str(self._task.get_ds())))
        return result

    def check_typed(self, options: Any, documented: dict[str, Any]) -> None:
        """Check that the options arrive as they were typed. Raises AnsibleActionFail."""
        typed = TypedValues(self.sources)
        typed.check_options(options, documented)
        # no_log also hides why a task has failed.
        for warning in typed.warnings + (typed.problems if self._task.no_log else []):
            self._display.warning(warning)
        if typed.problems:
            raise AnsibleActionFail("\n".join(typed.problems))

    def call_module(self, options: dict[str, Any], task_vars: Any, in_background: bool = False) -> Any:
        """Return the module's result, or with `in_background` that of starting its job."""
        if in_background:  # Ansible writes the result there with mode 0644
            folder = self._remote_expand_user(self.get_shell_option("async_dir", default="~/.ansible_async"))
            self._low_level_execute_command(f"mkdir -p -m 700 {shlex.quote(folder)}")
        hidden = {HIDDEN_OPTION: sorted(self.hidden)} if self.hidden or self._loader._vault.secrets else {}
        return self._execute_module(module_args={**options, **hidden}, task_vars=task_vars, wrap_async=in_background)
