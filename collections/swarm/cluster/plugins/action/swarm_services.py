# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Does for each item what the action of swarm_service does for its task."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ansible.errors import AnsibleActionFail

from ..module_utils.declare_list import REFUSAL_OPTION
from ..plugin_utils.checked_action import read_documented_options
from ..plugin_utils.declaring import Declaring

ITEM_MODULE = "swarm_service"


class ActionModule(Declaring):
    """Runs on the controller."""

    def options(self, task_vars: Any) -> dict[str, Any]:
        """Check and translate the items. Raises AnsibleActionFail if they are no list of dictionaries."""
        items = self._task.args.get("services")
        if not isinstance(items, list) or not all(isinstance(item, Mapping) for item in items):
            raise AnsibleActionFail(f"services must be a list of dictionaries, each with the options of {ITEM_MODULE}")
        documented = read_documented_options(ITEM_MODULE)
        return {**self._task.args, "services": [self._prepare_item(item, documented, task_vars) for item in items]}

    def _prepare_item(self, item: Mapping[str, Any], documented: dict[str, Any], task_vars: Any) -> Any:
        try:
            self.check_typed(item, documented)
            options = self.translate(ITEM_MODULE, item, task_vars)
            self.add_logins(options)
        except AnsibleActionFail as error:
            return {"name": item.get("name"), REFUSAL_OPTION: error.message}
        except (AttributeError, KeyError, TypeError) as error:  # only the module validates the types
            return {"name": item.get("name"), REFUSAL_OPTION: f"an option has the wrong form: {error}"}
        return options
