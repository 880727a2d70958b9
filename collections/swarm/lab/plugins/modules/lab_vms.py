#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)

DOCUMENTATION = r"""
module: lab_vms
short_description: Run virtual machines as the hosts of a lab
description:
  - Creates the VMs, starts stopped VMs, recreates VMs whose settings changed, and removes surplus VMs. Then waits until
    sshd answers on each VM that it started.
options:
  directory:
    description: Folder of these VMs, with their disks, keys and logs.
    type: path
    required: true
  image:
    description: Folder of the image, from M(swarm.lab.lab_vm_image). Needed with O(state=present).
    type: path
  count:
    description: Number of VMs. They are named C(host1), C(host2) and so on.
    type: int
    default: 3
  memory:
    description: Memory per VM, in MiB.
    type: int
    default: 1024
  subnet:
    description: A /24 for the network between the VMs. Empty means one derived from the folder's path.
    type: str
    default: ""
  names:
    description: The VMs to power on or off.
    type: list
    elements: str
    default: []
  state:
    description:
      - V(present) runs all VMs. V(absent) removes them with their disks.
      - V(off) cuts the power of the VMs in O(names). V(on) starts them with their existing disks.
    type: str
    choices: [present, absent, "on", "off"]
    default: present
author: swarm.cluster contributors (@swarm-cluster)
"""

EXAMPLES = r"""
- name: Run three VMs
  swarm.lab.lab_vms:
    directory: "{{ lab_root }}/.lab/vms"
    image: "{{ image.directory }}"

- name: Power off one VM
  swarm.lab.lab_vms:
    directory: "{{ lab_root }}/.lab/vms"
    state: "off"
    names: [host3]
"""

RETURN = r"""
hosts:
  description: How Ansible reaches each VM, by its name.
  returned: always
  type: dict
  sample: {host1: {ansible_host: 127.0.0.1, ansible_port: 16001, swarm_cluster_address: 10.77.0.11}}
accelerator:
  description: The QEMU accelerator in use, C(kvm) or C(tcg) (emulation).
  returned: when O(state=present), except in check mode
  type: str
  sample: tcg
actions:
  description: The actions that were taken, or would be taken in check mode.
  returned: always
  type: list
  elements: str
  sample: [created host1]
"""

from pathlib import Path

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.swarm.lab.plugins.module_utils import vm_image, vms
from ansible_collections.swarm.lab.plugins.module_utils.command import LabError


def reach(settings):
    """Return the inventory variables of each VM."""
    if settings is None:
        return {}
    return {
        name: {
            "ansible_host": "127.0.0.1",
            "ansible_port": settings.ssh_port(name),
            "swarm_cluster_address": settings.address(name),
        }
        for name in settings.names
    }


def apply(params, check_mode):
    """Apply the requested state and return the module's result."""
    fleet, state = vms.Fleet(Path(params["directory"]).resolve()), params["state"]
    if state == "absent":
        changed = fleet.directory.is_dir() if check_mode else vms.remove_all(fleet)
        return {"changed": changed, "hosts": {}, "actions": ["removed the VMs"] if changed else []}
    if state in ("on", "off"):
        if check_mode:
            different = [name for name in params["names"] if (fleet.pid(name) is not None) != (state == "on")]
        else:
            different = vms.power(fleet, params["names"], on=state == "on")
        actions = [f"powered {state} {name}" for name in different]
        return {"changed": bool(actions), "hosts": reach(fleet.load()), "actions": actions}
    image = vm_image.VmImage(Path(params["image"]))
    if check_mode:
        settings = vms.settle(fleet, image, params["count"], params["memory"], params["subnet"])
        todo = vms.plan(fleet, settings)
        return {"changed": bool(todo.actions), "hosts": reach(settings), "actions": todo.actions}
    todo = vms.ensure(fleet, image, params["count"], params["memory"], params["subnet"])
    return {
        "changed": bool(todo.actions),
        "hosts": reach(fleet.load()),
        "accelerator": vm_image.accelerator(image).name,
        "actions": todo.actions,
    }


def main():
    module = AnsibleModule(
        argument_spec={
            "directory": {"type": "path", "required": True},
            "image": {"type": "path"},
            "count": {"type": "int", "default": 3},
            "memory": {"type": "int", "default": 1024},
            "subnet": {"type": "str", "default": ""},
            "names": {"type": "list", "elements": "str", "default": []},
            "state": {"type": "str", "choices": ["present", "absent", "on", "off"], "default": "present"},
        },
        required_if=[("state", "present", ["image"])],
        supports_check_mode=True,
    )
    try:
        result = apply(module.params, module.check_mode)
    except LabError as error:
        module.fail_json(msg=str(error))
    module.exit_json(**result)


if __name__ == "__main__":
    main()
