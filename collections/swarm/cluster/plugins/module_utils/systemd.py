# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Queries and controls a systemd unit with systemctl."""

from __future__ import annotations

import os


class Unit:
    """One unit. `module` is the AnsibleModule that runs commands."""

    def __init__(self, module, name):
        self.module = module
        self.name = name

    def state(self):
        """Return whether the unit exists, is active and is enabled."""
        command = ["systemctl", "show", self.name, "--property=LoadState,ActiveState,UnitFileState"]
        code, output, _errors = self.module.run_command(command)
        values = dict(line.split("=", 1) for line in output.splitlines() if "=" in line) if code == 0 else {}
        return {
            "exists": values.get("LoadState") == "loaded",
            "active": values.get("ActiveState") == "active",
            "enabled": values.get("UnitFileState") in ("enabled", "alias", "static", "indirect"),
        }

    def show(self, option: str) -> str:
        """Return what `systemctl show` prints with this option."""
        return self.module.run_command(["systemctl", "show", self.name, option])[1]

    def do(self, verb, *options):
        """systemctl VERB OPTIONS UNIT; on failure the module fails with the unit's last log lines."""
        code, output, errors = self.module.run_command(["systemctl", verb, *options, self.name])
        if code:
            _code, log, _errors = self.module.run_command(
                ["journalctl", "--unit", self.name, "--lines=15", "--no-pager", "--output=cat"]
            )
            self.module.fail_json(
                msg=f"systemctl {verb} {self.name} failed: {(errors or output).strip()}\nIts log:\n{log.strip()}",
                log=log.splitlines(),
            )

    def remove(self, path):
        """Stop the unit, and delete its file."""
        self.do("disable", "--now")
        os.unlink(path)
        self.reload_units()

    def reload_units(self):
        """Make systemd reload its unit files."""
        self.module.run_command(["systemctl", "daemon-reload"], check_rc=True)
