# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Makes the engine wait for firewalld at boot.

An engine that finds firewalld puts its bridges into the zone `docker`. It looks only when it starts, and firewalld
rejects the packets of bridges without a zone. The engine's unit is ordered after firewalld's, but in Debian that unit
counts as started seconds before firewalld answers.
"""

from __future__ import annotations

import os
from typing import Any

from .files import write_atomically
from .hostfacts import contents
from .systemd import Unit

DROP_IN = "/etc/systemd/system/docker.service.d/swarm-firewalld.conf"
_WAIT = "while systemctl --quiet is-active firewalld && ! firewall-cmd --quiet --state; do sleep 1; done"
_TEXT = f"""\
# Managed by the Ansible module swarm_firewall.
[Service]
ExecStartPre=-timeout 60 sh -c '{_WAIT}'
"""


def present(module: Any) -> list[str]:
    """Add the wait to the engine's unit. Returns the actions, which check mode only plans."""
    if contents(DROP_IN) == _TEXT.strip():
        return []
    if not module.check_mode:
        write_atomically(DROP_IN, _TEXT, 0o644)
        Unit(module, "docker.service").reload_units()
    return [f"wrote {DROP_IN}"]


def absent(module: Any) -> list[str]:
    """Remove it again. Returns the actions."""
    if not os.path.exists(DROP_IN):
        return []
    if not module.check_mode:
        os.unlink(DROP_IN)
        Unit(module, "docker.service").reload_units()
    return [f"removed {DROP_IN}"]
