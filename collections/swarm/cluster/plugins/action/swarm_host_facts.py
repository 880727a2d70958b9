# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Runs the module swarm_host_facts. If the host's Python is missing or too old, a shell lists what the host lacks."""

from __future__ import annotations

from ansible.module_utils.parsing.convert_bool import boolean
from ansible.utils.display import Display

from ..module_utils import system_needs, system_survey
from ..module_utils.swarm_client.api.answers import Json
from ..plugin_utils.checked_action import CheckedAction


class ActionModule(CheckedAction):
    """Runs on the controller, which has a Python."""

    _supports_async = True

    def run(self, tmp: str | None = None, task_vars: Json | None = None) -> Json:
        """Return the module's result, or one with few facts and the findings."""
        super().run(tmp, task_vars)
        result: Json = self._execute_module(task_vars=task_vars, wrap_async=self._task.async_val)
        facts = result.get("ansible_facts", {}).get("swarm_host")
        has_python = system_needs.is_usable(facts["python"]) if facts else not result.get("failed")
        if has_python:
            return result
        chosen = self._chosen_python(task_vars or {})
        known = {**(task_vars or {}).get("ansible_facts", {}), **result.get("ansible_facts", {})}
        system = system_survey.survey(self._shell, chosen or known.get("discovered_interpreter_python") or "python3")
        if system is None or system_needs.is_usable(system.python):
            return result  # the module has failed for another reason
        python = system_needs.python_finding(self._shell, system, chosen)
        if python["check"] == "system":
            others = []  # nothing else matters on a system that is refused
        elif facts:
            others = [entry for entry in facts["findings"] if entry["check"] != "python"]
        else:
            others = self._needs(system)
        facts = {"hostname": system.hostname, "python": system.python, **(facts or {}), "findings": [python, *others]}
        return {"changed": False, "ansible_facts": {"swarm_host": facts}}

    def _needs(self, system: system_survey.System) -> list[Json]:
        options = {**self._task.args, "router": boolean(self._task.args.get("router", False))}
        needs = system_needs.examine(self._shell, system, system_needs.wishes_of(options))
        for warning in needs.warnings:
            Display().warning(f"{system.hostname}: {warning}")
        return needs.findings

    def _chosen_python(self, task_vars: Json) -> str:
        """The interpreter that the user has set; "" if Ansible discovers it."""
        setting = str(self._templar.template(task_vars.get("ansible_python_interpreter", "")))
        return "" if setting.startswith("auto") else setting

    def _shell(self, script: str) -> tuple[int, str]:
        done = self._low_level_execute_command(script, executable="/bin/sh")
        return int(done["rc"]), str(done["stdout"]).replace("\r", "")
