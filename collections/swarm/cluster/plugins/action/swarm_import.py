# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Reads the export file, encodes the secrets, and adds the controller's Docker logins."""

from __future__ import annotations

from typing import Any

from ..module_utils.swarm_client.resources.patch import read
from ..plugin_utils.declaring import Declaring
from ..plugin_utils.export_files import encode_given, read_export


class ActionModule(Declaring):
    """Runs on the controller."""

    def options(self, task_vars: dict[str, Any]) -> dict[str, Any]:
        """Return the task's options."""
        options = dict(self._task.args)
        secrets = options.get("secrets_base64") or {}
        if options.get("src") and not options.get("export"):  # the module refuses both together
            content = read_export(self._loader, options.pop("src"))
            options["export"] = content["export"]
            secrets = {**content["secrets"], **secrets}
        if isinstance(options.get("secrets"), dict):
            secrets = {**secrets, **encode_given(options.pop("secrets"))}
        return {**options, "secrets_base64": secrets}

    def images(self, options: dict[str, Any]) -> list[str]:
        """Return the images of the exported services."""
        return [read(spec, "TaskTemplate.ContainerSpec.Image") for spec in read(options, "export.services") or []]
