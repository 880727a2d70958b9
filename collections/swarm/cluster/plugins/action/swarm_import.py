# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Adds the controller's Docker logins for the exported services' images."""

from __future__ import annotations

from typing import Any

from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.resources.patch import read
from ansible_collections.swarm.cluster.plugins.plugin_utils.declaring import Declaring


class ActionModule(Declaring):
    """Runs on the controller."""

    def options(self, task_vars: dict[str, Any]) -> dict[str, Any]:
        """Return the task's options."""
        return dict(self._task.args)

    def images(self, options: dict[str, Any]) -> list[str]:
        """Return the images of the exported services."""
        return [read(spec, "TaskTemplate.ContainerSpec.Image") for spec in read(options, "export.services") or []]
