# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Saves an export in an encrypted file on the controller."""

from __future__ import annotations

from typing import Any

from ansible.errors import AnsibleActionFail

from ..module_utils.adoption import describe_finding
from ..module_utils.adoption_file import assemble_file, rehearse_import
from ..module_utils.swarm_client.rules.findings import Consent
from ..plugin_utils.checked_action import CheckedAction
from ..plugin_utils.export_files import encode_given, write_export

OPTIONS = {
    "dest": {"type": "path", "required": True},
    "export": {"type": "dict", "required": True},
    "hosts": {"type": "list", "elements": "dict", "required": True},
    "secrets": {"type": "dict", "default": {}},
    "allow": {"type": "list", "elements": "str", "default": []},
}


class ActionModule(CheckedAction):
    """Runs on the controller."""

    def run(self, tmp: None = None, task_vars: dict[str, Any] | None = None) -> dict[str, Any]:
        """Write the file, and fail if its import would stop."""
        super().run(tmp, task_vars)
        _result, options = self.validate_argument_spec(OPTIONS)
        content = assemble_file(options["export"], options["hosts"], encode_given(options["secrets"]))
        try:
            findings = Consent.from_options(options).apply(rehearse_import(content, options["hosts"]))
        except ValueError as error:
            raise AnsibleActionFail(str(error)) from None
        result = {
            "changed": write_export(self._loader, options["dest"], content, bool(self._task.check_mode)),
            "findings": [finding.to_dict() for finding in findings],
            "warnings": [str(finding) for finding in findings if not finding.stops],
        }
        if refusals := [describe_finding(finding) for finding in findings if finding.stops]:
            return {**result, "failed": True, "msg": "\n".join(["This export cannot be imported whole:", *refusals])}
        return result
