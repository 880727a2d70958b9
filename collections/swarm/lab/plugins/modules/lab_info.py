#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)

DOCUMENTATION = r"""
module: lab_info
short_description: List the missing packages that a lab needs
description:
  - Looks for the programs that the lab calls and names the Debian packages of those that are missing.
options:
  programs:
    description: Program names and absolute paths of files, each with the package that provides it.
    type: dict
    required: true
author: swarm.cluster contributors (@swarm-cluster)
"""

EXAMPLES = r"""
- name: Look for the programs that the lab calls
  swarm.lab.lab_info:
    programs: {dockerd: docker.io}
"""

RETURN = r"""
missing:
  description: Packages to install, sorted and without duplicates.
  returned: always
  type: list
  elements: str
  sample: [docker.io]
"""

import os
import shutil

from ansible.module_utils.basic import AnsibleModule


def is_installed(name):
    """Whether this machine has a program of this name, or a file at this absolute path."""
    path = os.pathsep.join([os.environ.get("PATH", ""), "/usr/local/sbin", "/usr/sbin", "/sbin"])
    return os.path.exists(name) if os.path.isabs(name) else bool(shutil.which(name, path=path))


def main():
    module = AnsibleModule(argument_spec={"programs": {"type": "dict", "required": True}}, supports_check_mode=True)
    lacking = {package for name, package in module.params["programs"].items() if not is_installed(name)}
    module.exit_json(changed=False, missing=sorted(lacking))


if __name__ == "__main__":
    main()
