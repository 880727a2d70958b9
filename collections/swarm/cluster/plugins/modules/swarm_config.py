#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Declares a config."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_config
short_description: Manage a config in the cluster
description:
  - Creates a config if it does not exist. Diffs show its content, so store passwords in a secret instead.
version_added: 0.2.0
extends_documentation_fragment:
  - swarm.cluster.attributes
  - swarm.cluster.connection
  - swarm.cluster.content
  - swarm.cluster.exact
seealso:
  - module: swarm.cluster.swarm_config_info
  - module: swarm.cluster.swarm_secret
"""

EXAMPLES = r"""
- name: Create a new version of the web server config whenever it changes
  swarm.cluster.swarm_config:
    name: web_settings
    data: "{{ lookup('ansible.builtin.file', 'web.conf') }}"
    versioned: true
  register: web_settings

- name: Use the latest version in the service
  swarm.cluster.swarm_service:
    name: web
    image: nginx:1.27
    configs:
      - name: "{{ web_settings.config_name }}"
        target: /etc/nginx/nginx.conf
"""

RETURN = r"""
config_name:
  description: Name of the config with this content, including its version. Empty if the config is absent.
  type: str
  returned: always
  sample: web_settings_v2
config_id:
  description: ID of the config. Empty if the config is absent, or would be created in check mode.
  type: str
  returned: always
  sample: 3k5m7p9r1t3v5x7z9b1d3f5h7
actions:
  description: One message for each change. In check mode, the changes that would be made.
  type: list
  elements: str
  returned: always
  sample: [created config web_settings_v2]
"""

from ansible_collections.swarm.cluster.plugins.module_utils.blob_module import run


def main():
    run("config")


if __name__ == "__main__":
    main()
