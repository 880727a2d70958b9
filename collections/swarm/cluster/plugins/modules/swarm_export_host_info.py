#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Reads what only a node of a Docker Swarm knows, for swarm_export_file."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_export_host_info
short_description: Read the secrets and volumes on a node of a Docker Swarm
description:
  - Reads the names of the host's volumes, and the secrets and anonymous volumes of its running tasks. It needs root.
  - The result has the values of secrets, so set C(no_log) on the task.
version_added: 0.9.0
extends_documentation_fragment:
  - swarm.cluster.attributes.info
options:
  socket:
    description:
      - Path of the engine's Unix socket.
    type: path
    default: /run/docker.sock
  timeout:
    description:
      - Timeout of one request in seconds.
    type: int
    default: 60
"""

EXAMPLES = r"""
- name: Read a node
  swarm.cluster.swarm_export_host_info:
  no_log: true
  register: survey
"""

RETURN = r"""
host:
  description: An element for the option C(hosts) of M(swarm.cluster.swarm_export_file).
  type: dict
  returned: success
"""

from ..module_utils.adoption_file import survey_host
from ..module_utils.swarm_client.api.client import Client
from ..module_utils.swarm_client.api.errors import ClientError
from ..module_utils.swarm_module import SwarmModule


def main() -> None:
    module = SwarmModule(
        argument_spec={
            "socket": {"type": "path", "default": "/run/docker.sock"},
            "timeout": {"type": "int", "default": 60},
        },
    )
    try:
        found = survey_host(Client(module.params["socket"], module.params["timeout"]))
    except (ClientError, OSError) as error:
        module.fail_json(msg=f"cannot read the tasks of this host: {error}")
    module.exit_json(changed=False, host=found)


if __name__ == "__main__":
    main()
