# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Settings for needrestart, which restarts services after an update of their libraries. Ubuntu runs it unattended.

They are written on every host, because needrestart may be installed later.
"""

from __future__ import annotations

SETTINGS_FILE = "/etc/needrestart/conf.d/swarm-agent.conf"
ROUTER_FILE = "/etc/needrestart/restart.d/swarm-router.service"

_SETTINGS = r"""# Written by the module swarm_agent.
# needrestart reports these services, but leaves them running.
# With autolock, a restarted manager waits for its unlock key. wireguard-go belongs to this unit too.
$nrconf{override_rc}{qr(^swarm-agent\.service$)} = 0;
# The floating address would move to another router, without its connections.
$nrconf{override_rc}{qr(^swarm-address\.service$)} = 0;
# Containers may lose their network while the engine restarts. Some packages restart it with containerd.
$nrconf{override_rc}{qr(^(docker|containerd)\.service$)} = 0;
"""

_ROUTER = """#!/bin/sh
# Written by the module swarm_agent. needrestart runs it in place of a restart, which would cut all connections.
# HAProxy executes itself again, so new connections get the new libraries.
exec systemctl reload swarm-router.service
"""

FILES = {SETTINGS_FILE: (_SETTINGS, 0o644), ROUTER_FILE: (_ROUTER, 0o755)}
"""The text and the mode of each file."""
