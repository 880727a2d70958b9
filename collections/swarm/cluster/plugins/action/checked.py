# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The action of each module that has none of its own. meta/runtime.yml lists them."""

from __future__ import annotations

from typing import Any

from ..plugin_utils.checked_action import CheckedAction


class ActionModule(CheckedAction):
    """Runs on the controller."""

    _supports_async = True

    def run(self, tmp: Any = None, task_vars: Any = None) -> Any:
        """Check the options, then call the module."""
        super().run(tmp, task_vars)
        return self.call_module(self._task.args, task_vars, bool(self._task.async_val))
