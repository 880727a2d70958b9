# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Options for the connection to the cluster."""

from __future__ import annotations


class ModuleDocFragment:
    DOCUMENTATION = r"""
options:
  socket:
    description:
      - Path of the Unix socket on the host that serves the Engine API. The default is the agent's socket. Reading or
        changing cluster objects requires a manager's socket.
    type: path
    default: /run/swarm-agent/docker.sock
  timeout:
    description:
      - Timeout of one request in seconds.
    type: int
    default: 60
"""

    CLUSTER_ID = r"""
options:
  cluster_id:
    description:
      - Expected cluster ID. If the host manages a different cluster, the module fails without making changes.
    type: str
"""
