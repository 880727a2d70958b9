#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Declares an access key."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_access
short_description: Give an ssh key a role for some stacks
description:
  - Every manager accepts the key for the system user C(swarm-access), which has no shell. The module runs on a manager.
  - The options are the whole grant. They replace what a key of this name has, so an omitted O(allow) or O(expires)
    removes that. O(state=granted) only adds to a key.
  - It warns of each manager on which keys cannot log in, and fails if keys cannot log in on any manager. It also warns
    of a stack that does not exist, and of privileges that amount to root.
  - Where the key logs in as another user, it keeps the permissions of that user.
version_added: 0.7.0
extends_documentation_fragment:
  - swarm.cluster.attributes
  - swarm.cluster.connection
options:
  name:
    description:
      - The key's name in the history and in the audit log.
    type: str
    required: true
  state:
    description:
      - V(absent) removes the key, and ends its connections.
      - V(granted) adds O(allow) to a key that exists, and sets O(expires) if given. Its other settings do not change.
        A later task with V(present) removes the privileges that it does not list.
    type: str
    choices: [present, absent, granted]
    default: present
  public_key:
    description:
      - The content of the C(.pub) file. Required if O(state=present).
    type: str
  role:
    description:
      - V(view) reads the stacks, without the values of variables. V(deploy) also changes them. Required if
        O(state=present).
    type: str
    choices: [view, deploy]
  stacks:
    description:
      - The stacks that the role is for. Required if O(state=present).
    type: list
    elements: str
  allow:
    description:
      - Privileges beyond the role, each as C(KIND=VALUE).
    type: list
    elements: str
    default: []
  expires:
    description:
      - When the key stops working, as a time, a date or V(never). A date means 00:00 UTC on that day.
      - If omitted with O(state=present), the key does not expire.
    type: str
seealso:
  - module: swarm.cluster.swarm_access_info
"""

EXAMPLES = r"""
- name: Let the pipeline deploy the shop
  swarm.cluster.swarm_access:
    name: ci
    public_key: "{{ lookup('ansible.builtin.file', 'ci.pub') }}"
    role: deploy
    stacks: [shop]

- name: Also let it join the network of the proxy
  swarm.cluster.swarm_access:
    name: ci
    allow: [network=proxy]
    state: granted

- name: Remove a key
  swarm.cluster.swarm_access:
    name: laptop
    state: absent
"""

RETURN = r"""
key:
  description: The key, as M(swarm.cluster.swarm_access_info) lists it.
  type: dict
  returned: unless O(state=absent), if there is a cluster
  sample: {Name: ci, Grant: {Role: deploy, Stacks: [shop], Allow: []}, ExpiresAt: "", Expired: false}
exposes:
  description: What each new privilege lets the key do.
  type: list
  elements: str
  returned: unless O(state=absent), if there is a cluster
  sample: ["with volume-ro=blog_data, the key can read all files in volume blog_data (used by blog_web)"]
managers:
  description:
    - For each manager, its address in the cluster, the port and the host keys of sshd. C(Problems) says why keys cannot
      log in there, and C(Unchecked) what could not be checked.
  type: list
  elements: dict
  returned: with O(state=present), if there is a cluster
  sample: [{Hostname: host1, Address: 192.0.2.11, Port: 22, HostKeys: [ssh-ed25519 AAAAC3Nz...]}]
"""

import time
from typing import Any

from ..module_utils.swarm_client.api.client import CONNECTION_SPEC, Client
from ..module_utils.swarm_client.api.errors import ClientError
from ..module_utils.swarm_client.api.failover import retry_races
from ..module_utils.swarm_client.api.levels import AgentClient
from ..module_utils.swarm_client.operations import access
from ..module_utils.swarm_client.rules.typed_times import parse_expiry
from ..module_utils.swarm_module import SwarmModule


def diff_of(before: dict[str, Any] | None, after: dict[str, Any] | None) -> dict[str, Any]:
    def declared(key: dict[str, Any] | None) -> dict[str, Any]:
        return {part: key[part] for part in ("Name", "Fingerprint", "Grant", "ExpiresAt")} if key else {}

    return {"before": declared(before), "after": declared(after)}


def remove(module: SwarmModule, client: Client, result: dict[str, Any]) -> None:
    if key := access.find_key(client, module.params["name"]):
        if not module.check_mode:
            access.remove_key(client, key["Name"])
        result.update(changed=True, diff=diff_of(key, None))


def report_change(module: SwarmModule, change: access.KeyChange, result: dict[str, Any]) -> None:
    result.update(changed=not change.before or bool(change.changes), diff=diff_of(change.before, change.key))
    result.update(key=change.key, exposes=list(change.exposes))
    for warning in change.warnings:
        module.warn(warning)


def read_expiry(module: SwarmModule) -> str | None:
    """Return the option `expires` as the API has it. A duration is refused, since each run would extend the key."""
    typed, now = module.params["expires"], time.time()
    if typed is None:
        return None
    try:
        today, next_week = parse_expiry(typed, now), parse_expiry(typed, now + 7 * 86400)
    except ValueError as error:
        raise ClientError(f"expires: {error}") from None
    if today != next_week:
        raise ClientError(f"expires: {typed!r} would extend the key with each run; give a date such as {today[:10]}")
    return today


def extend_key(module: SwarmModule, client: Client, result: dict[str, Any]) -> None:
    params = module.params
    if unused := [option for option in ("public_key", "role", "stacks") if params[option] is not None]:
        module.fail_json(msg=f"state=granted does not change {', '.join(unused)}; omit that, or use state=present")
    name, allow, expires = params["name"], params["allow"], read_expiry(module)
    if module.check_mode and access.find_key(client, name) is None:
        module.warn(f"there is no access key {name}; an earlier task must add it")
        result["changed"] = True
        return
    change = access.extend_key(client, name, allow=allow, expires_at=expires, dry_run=module.check_mode)
    report_change(module, change, result)


def declare(module: SwarmModule, client: Client, result: dict[str, Any]) -> None:
    params, expires = module.params, read_expiry(module)
    grant = {option: params[option] for option in ("role", "stacks", "allow")}
    change = access.put_key(
        client,
        params["name"],
        params["public_key"],
        **grant,
        expires_at=expires or "",
        replaces=True,
        dry_run=module.check_mode,
    )
    report_change(module, change, result)
    logins = access.check_logins(client)
    result["managers"] = logins
    for login in logins:
        for finding in access.list_findings(login):
            module.warn(f"{login['Hostname']}: {finding}")
    if all(login.get("Problems") for login in logins):
        raise ClientError("no manager lets access keys log in; see the warnings")


def main() -> None:
    module = SwarmModule(
        argument_spec={
            **CONNECTION_SPEC,
            "name": {"type": "str", "required": True},
            "state": {"type": "str", "choices": ["present", "absent", "granted"], "default": "present"},
            "public_key": {"type": "str", "no_log": False},
            "role": {"type": "str", "choices": ["view", "deploy"]},
            "stacks": {"type": "list", "elements": "str"},
            "allow": {"type": "list", "elements": "str", "default": []},
            "expires": {"type": "str"},
        },
        required_if=[("state", "present", ("public_key", "role", "stacks"))],
    )
    params = module.params
    if "PRIVATE KEY" in (params["public_key"] or ""):
        module.no_log_values.add(params["public_key"])
    client, is_wanted = AgentClient(params["socket"], params["timeout"]), params["state"] != "absent"
    if is_wanted and params["expires"] == "":
        module.fail_json(msg="expires is empty; give a date or a time, or omit it")
    result: dict[str, Any] = {"changed": False}
    try:
        work = {"present": declare, "granted": extend_key, "absent": remove}[params["state"]]
        retry_races(lambda: work(module, client, result))
    except ClientError as error:
        if not (module.check_mode and error.no_cluster):
            module.fail_json(msg=error.reason, **result)
        result["changed"] = is_wanted
    module.exit_json(**result)


if __name__ == "__main__":
    main()
