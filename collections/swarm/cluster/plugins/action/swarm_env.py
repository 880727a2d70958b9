# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Reads the env file on the controller, and encodes the values.

Ansible masks a hidden value wherever it occurs in a result. A value such as "1" would damage the variables' names.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Any

from ansible.errors import AnsibleActionFail
from ansible.module_utils.parsing.convert_bool import boolean

from ..module_utils.swarm_client.compose.env_import import read_imported_values
from ..module_utils.swarm_client.compose.nodes import ComposeError
from ..module_utils.swarm_client.compose.request import read_local_file
from ..module_utils.swarm_client.resources.stack_variables import encode_option
from ..plugin_utils.declaring import Declaring


class ActionModule(Declaring):
    """Runs on the controller."""

    def options(self, task_vars: dict[str, Any]) -> dict[str, Any]:
        """Return the task's options, with all values in `contents`."""
        options = dict(self._task.args)
        given, file = options.pop("variables", None), options.get("file")
        if given is None and file is None:
            return options
        if not isinstance(given or {}, Mapping):
            raise AnsibleActionFail("variables must be a dictionary")
        if odd := [str(name) for name, value in (given or {}).items() if not isinstance(value, str)]:
            raise AnsibleActionFail(f"the value of {', '.join(odd)} is not a string; put it in quotes")
        target = [os.path.normpath(options["for_file"])] if options.get("for_file") else []
        found = {} if file is None else self._imported(file, boolean(options.get("raw") or False))
        values = {name: [value, target or [os.path.basename(str(file))]] for name, value in found.items()}
        values.update({str(name): [value, target] for name, value in (given or {}).items()})
        return {**options, "contents": encode_option(values)}

    def _imported(self, file: str, raw: bool) -> dict[str, str]:
        if not file:
            raise AnsibleActionFail("file is empty; check the variable that should give it")
        path, warnings = self._find_needle("files", file), list[str]()
        try:
            data = read_local_file(self._loader.get_real_file(path) if os.path.isfile(path) else path)
            return read_imported_values(data, file, raw, warnings)
        except (ComposeError, OSError) as error:
            raise AnsibleActionFail(str(error)) from None
        finally:
            for warning in warnings:
                self._display.warning(warning)
