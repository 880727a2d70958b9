#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Prepares a host for its reboot, and checks it afterwards."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_reboot
short_description: Prepare a host for its reboot, and check it afterwards
description:
  - The steps of the playbook C(swarm.cluster.reboot) that run on the host itself. The module reboots nothing.
version_added: 0.7.0
extends_documentation_fragment:
  - swarm.cluster.attributes
  - swarm.cluster.connection
options:
  state:
    description:
      - V(identified) only reads the host. V(released) hands O(address) to another router.
      - V(rejoined) checks that the boot O(boot) has ended, unlocks a manager, and waits for the cluster.
    type: str
    choices: [identified, released, rejoined]
    default: identified
  controller:
    description:
      - The contents of C(/proc/sys/kernel/random/boot_id) and C(/proc/1/stat) on the machine that runs Ansible. The
        module fails if that is this host.
    type: list
    elements: str
  address:
    description:
      - The floating address that the host holds.
    type: str
  boot:
    description:
      - RV(boot) from before the reboot.
    type: str
  unlock_key:
    description:
      - The cluster's unlock key, if it has autolock.
    type: str
    default: ""
  read_key:
    description:
      - Whether to return RV(unlock_key). The host must be a manager. Use it with C(no_log).
    type: bool
    default: false
  wait_timeout:
    description:
      - Seconds to wait.
    type: int
    default: 600
seealso:
  - module: swarm.cluster.swarm_absence
"""

EXAMPLES = r"""
- name: Read whether the host needs a reboot
  swarm.cluster.swarm_reboot:
  register: host
"""

RETURN = r"""
boot:
  description: A string that changes with each reboot, even if the host is a container.
  type: str
  returned: success
  sample: 0c9d8f0e-5d0b-4c56-a3a1-0f6f3b1e7c11.4
needed:
  description: Why the host needs a reboot. Empty if it needs none.
  type: str
  returned: success
  sample: kernel 6.12.48+deb13-amd64 is installed
node_id:
  description: The id of the host's node. Empty if it is in no cluster, or is locked.
  type: str
  returned: success
  sample: 8q2s1c4k0w8m3v7t5x9z2b4n6
hostname:
  description: The host's name.
  type: str
  returned: success
  sample: host2
unlock_key:
  description: The cluster's unlock key. Empty without autolock.
  type: str
  returned: if O(read_key=true)
  sample: SWMKEY-1-...
"""

from pathlib import Path
from typing import Any

from ..module_utils import autolock, reboot
from ..module_utils.hostfacts import complete_path
from ..module_utils.swarm_client.api.client import CONNECTION_SPEC, Client
from ..module_utils.swarm_client.api.errors import ClientError
from ..module_utils.swarm_client.api.levels import AgentClient
from ..module_utils.swarm_client.api.polling import poll
from ..module_utils.swarm_client.resources.cluster import read_membership
from ..module_utils.swarm_client.rules.remedies import Action
from ..module_utils.swarm_module import SwarmModule


def refuse_controller(controller: list[str]) -> None:
    is_container = Path("/run/systemd/container").exists()
    if reboot.runs_controller(reboot.this_boot(), reboot.boot_of(*controller[:2]), is_container=is_container):
        raise ClientError(
            f"{Action.SAME_RUN()} runs on this host, so nothing would watch its reboot or end it; "
            "run it on another machine"
        )


def rejoin(client: Client, params: dict[str, Any]) -> None:
    if reboot.this_boot() == params["boot"]:
        raise ClientError("the host has not rebooted; see `journalctl -b` there")

    for _waited in poll(params["wait_timeout"], 0.5):
        try:
            swarm = read_membership(client)
        except ClientError as error:
            problem = str(error)
            continue
        state = swarm["LocalNodeState"]
        if state == "active":
            return
        if state == "locked":
            autolock.unlock(client, params["unlock_key"])
        problem = f"it is {state} {swarm.get('Error') or ''}".strip()
    raise ClientError(
        f"the host has rebooted, but is not in the cluster after {params['wait_timeout']} s: {problem}. "
        "See `journalctl -b -u swarm-agent -u docker` there."
    )


def identify(client: Client) -> dict[str, str]:
    needed = client.get("/swarm-agent/v1/reboot")["Reason"]
    info = client.get("/info")
    node_id = info["Swarm"].get("NodeID") or ""
    return {"boot": reboot.this_boot(), "needed": needed, "node_id": node_id, "hostname": info["Name"]}


def main() -> None:
    complete_path()
    module = SwarmModule(
        argument_spec={
            **CONNECTION_SPEC,
            "state": {"type": "str", "choices": ["identified", "released", "rejoined"], "default": "identified"},
            "controller": {"type": "list", "elements": "str"},
            "address": {"type": "str"},
            "boot": {"type": "str"},
            "unlock_key": {"type": "str", "default": "", "no_log": True},
            "read_key": {"type": "bool", "default": False},
            "wait_timeout": {"type": "int", "default": 600},
        },
        required_if=[("state", "released", ("address",)), ("state", "rejoined", ("boot",))],
    )
    params = module.params
    client = AgentClient(params["socket"], params["timeout"])
    if params["controller"] is not None and len(params["controller"]) != 2:
        module.fail_json(
            msg="controller needs two strings: the contents of /proc/sys/kernel/random/boot_id and /proc/1/stat"
        )
    try:
        if params["controller"]:
            refuse_controller(params["controller"])
        if params["state"] == "released" and not module.check_mode:
            reboot.release_address(params["address"], lambda command: module.run_command(list(command)))
        if params["state"] == "rejoined" and not module.check_mode:
            rejoin(client, params)
        key = {"unlock_key": client.get("/swarm/unlockkey").get("UnlockKey") or ""} if params["read_key"] else {}
        module.exit_json(changed=params["state"] == "released", **identify(client), **key)
    except (ClientError, autolock.UnlockError) as error:
        module.fail_json(msg=str(error))


if __name__ == "__main__":
    main()
