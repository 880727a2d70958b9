# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Starts the router's programs outside of the SELinux domains of their packages. No test has run with SELinux.

RHEL's policy confines HAProxy and keepalived to their packages' folders and to a few ports. It also does not let
systemd enter these domains with NoNewPrivileges, so the programs would stay in init_t. An ordinary program such as env
enters unconfined_service_t even with that flag, and what it executes stays there. The agent runs in that domain too.
The sandboxes of the units still apply.
"""

from __future__ import annotations

import os
import re

STATE_FILE = "/sys/fs/selinux/enforce"
"""Exists in the modes enforcing and permissive."""


def fitted(unit: str) -> str:
    """Return the text of a unit as this host needs it."""
    return through_env(unit) if os.path.exists(STATE_FILE) else unit


def through_env(unit: str) -> str:
    """Let env start each command of a unit. A command with the prefix @ stays, because env cannot set its name."""
    return re.sub(r"^(Exec[A-Za-z]+=[-+!:]*)(?=[/\w])", r"\1/usr/bin/env ", unit, flags=re.MULTILINE)
