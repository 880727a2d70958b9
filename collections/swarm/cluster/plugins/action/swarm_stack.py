# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Parses a stack's compose files and passes the result to the module on the host.

`file` names files on the controller. `compose` (from community.docker) lists files on the host and inline definitions.
"""

from __future__ import annotations

import os

import yaml
from ansible.errors import AnsibleActionFail
from ansible_collections.swarm.cluster.plugins.module_utils.compose import Reader
from ansible_collections.swarm.cluster.plugins.module_utils.compose_files import interpolate, merge
from ansible_collections.swarm.cluster.plugins.module_utils.compose_parts import ComposeError, mapping
from ansible_collections.swarm.cluster.plugins.plugin_utils.community_docker import listed
from ansible_collections.swarm.cluster.plugins.plugin_utils.declaring import Declaring


class ActionModule(Declaring):
    """Runs on the controller."""

    def options(self, task_vars):
        """Return the task's options plus the parsed compose files."""
        options = super().options(task_vars)
        compose = options.pop("compose", None)
        if options.get("state", "present") != "present":
            return options
        files = options.get("file") or []
        parts = [self._find_needle("files", name) for name in ([files] if isinstance(files, str) else files)]
        if compose is not None:
            parts = listed(compose)
            options.setdefault("definition", {})  # the module requires `file` or `definition`
        if options.get("definition"):
            parts = [*parts, options["definition"]]

        def content(path):
            return self._bytes(path) if compose is None else self.read(path, task_vars)

        return {**options, **self._read(str(options.get("name")), parts, options.get("env") or {}, content)}

    def images(self, options):
        """Return the images of the stack's services."""
        return [service["image"] for service in options.get("desired", {}).get("services", {}).values()]

    def _read(self, stack, parts, variables, content):
        """Merge and parse files and definitions. Later ones override earlier ones. `content` reads a file.
        As in Docker, relative paths start at the first file's folder."""
        environment = {key: str(value) for key, value in variables.items()}
        folder = next((os.path.dirname(part) for part in parts if isinstance(part, str)), os.getcwd())
        document = {}
        try:
            for part in parts:
                if isinstance(part, str):
                    name = part
                    part = mapping(yaml.safe_load(content(part)), name)
                else:
                    name = "definition"
                document = merge(document, interpolate(part, environment, name))
            reader = Reader(stack, document, content, folder, environment)
            desired = reader.read()
        except (ComposeError, OSError, yaml.YAMLError) as error:
            raise AnsibleActionFail(f"stack {stack}: {error}") from None
        for warning in reader.warnings:
            self._display.warning(warning)
        return {"desired": desired, "contents": reader.contents}

    def _bytes(self, path):
        """Read a file on the controller, and decrypt it if it uses Ansible Vault."""
        if not os.path.isfile(path):
            raise ComposeError(f"there is no file {path}")
        with open(self._loader.get_real_file(path), "rb") as file:
            return file.read()
