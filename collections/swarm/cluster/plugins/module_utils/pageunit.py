# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The optional systemd unit that serves the cluster's web page."""

from __future__ import annotations

from ansible_collections.swarm.cluster.plugins.module_utils.systemd import Unit

SERVICE = "swarm-page.service"
FILE = f"/etc/systemd/system/{SERVICE}"


class PageUnit:
    """The web page's unit. `text` is the desired unit file; if it is empty, the host serves no page."""

    def __init__(self, module, text, path=FILE):
        self.path = path
        self.text = text.rstrip("\n") + "\n" if text else ""
        self.unit = Unit(module, SERVICE)
        try:
            with open(path) as file:
                self.found = file.read()
        except FileNotFoundError:
            self.found = ""

    def plan(self, new_agent):
        """List the needed actions. `new_agent` is true if the host gets another agent version."""
        if not self.text:
            return [f"removed {SERVICE}"] if self.found else []
        if self.text != self.found or not self.unit.state()["active"]:
            return [f"started {SERVICE}"]
        return [f"restarted {SERVICE}"] if new_agent else []

    def apply(self, actions):
        """Carry out the actions from `plan`."""
        if f"removed {SERVICE}" in actions:
            self.unit.remove(self.path)
        elif f"started {SERVICE}" in actions or f"restarted {SERVICE}" in actions:
            with open(self.path, "w") as file:
                file.write(self.text)
            self.unit.reload_units()
            self.unit.do("enable")
            self.unit.do("restart")
