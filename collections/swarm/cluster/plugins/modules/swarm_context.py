#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Creates a docker CLI context, so that `docker --context NAME` talks to the cluster."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_context
short_description: Manage a docker CLI context
description:
  - Writes a docker CLI context, which gives an endpoint a name. The file is in the home directory of the user that runs
    the module.
version_added: 0.1.0
extends_documentation_fragment:
  - swarm.cluster.attributes
options:
  name:
    description:
      - Name of the context.
    type: str
    default: swarm
  endpoint:
    description:
      - Endpoint that the context points to. Required if O(state=present).
    type: str
    default: unix:///run/swarm-agent/docker.sock
  description:
    description:
      - Description that C(docker context ls) shows.
    type: str
    default: The cluster this host belongs to
  config:
    description:
      - Configuration directory of the docker CLI.
    type: path
    default: ~/.docker
  state:
    description:
      - Whether the context should exist.
    type: str
    choices: [present, absent]
    default: present
"""

EXAMPLES = r"""
- name: Create the context for `docker --context swarm`
  swarm.cluster.swarm_context:
    name: swarm
"""

RETURN = r"""
path:
  description: Path of the context file.
  type: str
  returned: always
  sample: /root/.docker/contexts/meta/6f6d…/meta.json
"""

from ansible_collections.swarm.cluster.plugins.module_utils.contexts import CONFIG, DESCRIPTION, ENDPOINT, Context
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_module import SwarmModule


def main():
    module = SwarmModule(
        argument_spec={
            "name": {"type": "str", "default": "swarm"},
            "endpoint": {"type": "str", "default": ENDPOINT},
            "description": {"type": "str", "default": DESCRIPTION},
            "config": {"type": "path", "default": CONFIG},
            "state": {"type": "str", "choices": ["present", "absent"], "default": "present"},
        },
    )
    asked = module.params
    context = Context(asked["name"], asked["config"])
    before = context.read()
    after = context.wanted(asked["endpoint"], asked["description"]) if asked["state"] == "present" else None
    if before != after and not module.check_mode:
        context.write(after)
    diff = {"before": before or {}, "after": after or {}, "before_header": context.path}
    module.exit_json(changed=before != after, path=context.path, diff=diff)


if __name__ == "__main__":
    main()
