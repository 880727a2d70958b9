#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)

DOCUMENTATION = r"""
module: lab_image
short_description: Build the image for lab hosts
description:
  - Builds the image with mmdebstrap and imports it into the machine's engine, unless the engine already has it.
extends_documentation_fragment: swarm.lab.recipe
options:
  root:
    description: The checkout that the lab belongs to. The tarball is stored in its cache.
    type: path
    required: true
  engine_folder:
    description:
      - A folder of engine programs, laid out as in Docker's static archive. They replace those of the newest O(engine).
      - It has no effect on the older engines.
    type: str
    default: ""
author: swarm.cluster contributors (@swarm-cluster)
"""

EXAMPLES = r"""
- name: Build the image of the hosts
  swarm.lab.lab_image:
    root: "{{ playbook_dir | dirname }}"
    source: "{{ role_path }}/files/host-image"
    engine: "28.5"
  register: image
"""

RETURN = r"""
tag:
  description: Name of the image in the machine's engine.
  returned: always
  type: str
  sample: swarmlab/host:0123456789ab
"""

from pathlib import Path

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.swarm.lab.plugins.module_utils import engine, image
from ansible_collections.swarm.lab.plugins.module_utils.command import LabError
from ansible_collections.swarm.lab.plugins.module_utils.image import RECIPE_SPEC, recipe_of
from ansible_collections.swarm.lab.plugins.module_utils.state import Home


def main():
    module = AnsibleModule(
        argument_spec={
            "root": {"type": "path", "required": True},
            "engine_folder": {"type": "str", "default": ""},
            **RECIPE_SPEC,
        },
        required_one_of=[("engine", "suite")],
        supports_check_mode=True,
    )
    try:
        home, recipe = Home(Path(module.params["root"])), recipe_of(module.params)
        if module.check_mode:
            changed = not (engine.answers() and image.present(recipe))
        else:
            changed = image.ensure(home, recipe)
    except LabError as error:
        module.fail_json(msg=str(error))
    module.exit_json(changed=changed, tag=recipe.tag)


if __name__ == "__main__":
    main()
