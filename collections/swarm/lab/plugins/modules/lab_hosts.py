#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)

DOCUMENTATION = r"""
module: lab_hosts
short_description: Create and start the hosts of a lab
description:
  - Creates the lab's network and hosts, starts stopped hosts, recreates hosts whose settings changed, and removes
    surplus hosts. Then waits until systemd and sshd are ready on each host.
options:
  root:
    description: The checkout that the lab belongs to.
    type: path
    required: true
  image:
    description: Image to start hosts from. Needed with O(state=present).
    type: str
  count:
    description: Number of hosts. They are named C(host1), C(host2) and so on.
    type: int
    default: 3
  subnet:
    description: A /24 for the lab's network. Empty means one derived from the checkout's path.
    type: str
    default: ""
  image_store:
    description:
      - Image store of the hosts' engines. A running engine loses its containers when its store changes.
      - Without this option, the hosts keep their store.
    type: str
    choices: [containerd, classic]
    version_added: 0.7.0
  state:
    description: With V(absent), remove hosts, volumes and network.
    type: str
    choices: [present, absent]
    default: present
author: swarm.cluster contributors (@swarm-cluster)
"""

EXAMPLES = r"""
- name: Run three hosts
  swarm.lab.lab_hosts:
    root: "{{ playbook_dir | dirname }}"
    image: "{{ image.tag }}"
"""

RETURN = r"""
hosts:
  description: Address of each host by its name.
  returned: always
  type: dict
  sample: {host1: 10.77.0.11}
actions:
  description: The actions that were taken, or would be taken in check mode.
  returned: always
  type: list
  elements: str
  sample: [created host1]
"""

from pathlib import Path

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.swarm.lab.plugins.module_utils import engine, hosts
from ansible_collections.swarm.lab.plugins.module_utils.command import LabError
from ansible_collections.swarm.lab.plugins.module_utils.state import Home
from ansible_collections.swarm.lab.plugins.module_utils.stores import STORES


def actions_of(plan):
    """Describe each action of the plan."""
    words = [f"removed {name}" for name in plan.remove]
    words += ["created the network"] if plan.network else []
    return words + [f"created {name}" for name in plan.create] + [f"started {name}" for name in plan.start]


def choose_store(home, store, plan, check_mode):
    """Give the hosts an image store, and describe the change of those that existed before."""
    if not store:
        return []
    known = home.load()
    if check_mode:
        switched = [] if known.store == store else list(known.hosts)
    else:
        switched = hosts.use_store(home, store)
    return [f"gave {name} the {store} image store" for name in switched if name not in plan.create]


def apply(home, params, check_mode):
    """Apply the requested state and return the module's result."""
    if params["state"] == "absent":
        there = engine.answers() and bool(hosts.machines(home))
        changed = there if check_mode else engine.answers() and hosts.remove_all(home)
        return {"changed": changed, "hosts": {}, "actions": ["removed the lab"] if changed else []}
    if check_mode and not engine.answers():
        return {"changed": True, "hosts": {}, "actions": ["created all hosts"]}
    if check_mode:
        key = home.key.with_suffix(".pub")
        plan = hosts.plan(
            home, params["count"], params["subnet"], params["image"], key.read_text().strip() if key.exists() else ""
        )
    else:
        plan = hosts.ensure(home, params["count"], params["subnet"], params["image"])
    actions = actions_of(plan) + choose_store(home, params["image_store"], plan, check_mode)
    return {"changed": bool(actions), "hosts": home.load().hosts, "actions": actions}


def main():
    module = AnsibleModule(
        argument_spec={
            "root": {"type": "path", "required": True},
            "image": {"type": "str"},
            "count": {"type": "int", "default": 3},
            "subnet": {"type": "str", "default": ""},
            "image_store": {"type": "str", "choices": [*STORES]},
            "state": {"type": "str", "choices": ["present", "absent"], "default": "present"},
        },
        required_if=[("state", "present", ["image"])],
        supports_check_mode=True,
    )
    try:
        result = apply(Home(Path(module.params["root"])), module.params, module.check_mode)
    except LabError as error:
        module.fail_json(msg=str(error))
    module.exit_json(**result)


if __name__ == "__main__":
    main()
