#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Sets the cluster's off-site copy."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_offsite
short_description: Keep a copy of the backups on S3 or SFTP
description:
  - The cluster copies its state backups and all backups in the repository C(cluster) to O(repository), as plain restic.
    The module runs on a manager.
  - It tests a new repository or new keys before it stores them, and waits for the first copy. Check mode only reads.
  - Each run also tests whether the keys can destroy the backups; see RV(protection). If they may not delete backups,
    the cluster applies no retention there.
  - It warns of each volume that the copy does not cover. If it changes nothing, a late or failed copy is a warning too.
  - Keep O(repository), O(keys) and O(password) outside the cluster. You need them to restore the cluster.
version_added: 0.7.0
extends_documentation_fragment:
  - swarm.cluster.attributes
  - swarm.cluster.connection
options:
  state:
    description:
      - V(absent) turns the off-site copy off. The repository keeps its backups, and state backups stay on.
    type: str
    choices: [present, absent]
    default: present
  repository:
    description:
      - C(s3:https://HOST/BUCKET[/PATH]) or C(sftp://USER@HOST[:PORT]/PATH). Required if O(state=present).
    type: str
  keys:
    description:
      - For S3, the lines C(AWS_ACCESS_KEY_ID=...) and C(AWS_SECRET_ACCESS_KEY=...). For SFTP, a private key and the
        server's lines from C(ssh-keyscan). Required if O(state=present).
    type: str
  password:
    description:
      - The password of the state backups. If they are off, it is required, and turns them on.
      - It is also required for the first off-site copy of a cluster whose state backups have a generated password. Give
        that password, or another one, which replaces it.
      - Otherwise the module fails unless this is the password that the state backups have.
    type: str
  resume:
    description:
      - Whether a restored cluster may write to the repository. The cluster that it came from must be gone.
      - The module then fails unless the copy is up to date.
    type: bool
    default: false
  wait_timeout:
    description:
      - Seconds to wait for the first copy. Copying continues after a timeout.
    type: int
    default: 3600
"""

EXAMPLES = r"""
- name: Keep a copy of the backups in a bucket
  swarm.cluster.swarm_offsite:
    repository: s3:https://s3.example.com/backups
    keys: "{{ lookup('ansible.builtin.file', 'keys.env') }}"
    password: "{{ lookup('ansible.builtin.password', 'state.key', length=43) }}"
"""

RETURN = r"""
copies:
  description:
    - One entry for C(_state) and for each volume. C(State) is ok, waiting, copying, late, failed, paused or uncovered.
      C(Last) is the newest off-site backup. C(Problem) and C(Reason) say what is wrong or missing.
  type: list
  elements: dict
  returned: success
  sample: [{Volume: cache, State: uncovered, Busy: false, Reason: it has no backups}]
protection:
  description:
    - Whether the backups are safe from deletion by somebody who has O(keys). V(unusable) means that the stored keys may
      not delete restic's locks. Check mode and a paused copy give V(untested).
  type: str
  choices: [protected, unprotected, unusable, untested]
  returned: if O(state=present)
  version_added: 0.8.0
protection_reason:
  description: What the test of the keys has shown.
  type: str
  returned: if O(state=present)
  version_added: 0.8.0
append_only:
  description: Whether the keys may not delete backups, so that you must expire them from elsewhere.
  type: bool
  returned: success
  version_added: 0.8.0
paused:
  description: Whether the cluster was restored, and does not write to the repository yet.
  type: bool
  returned: success
"""


from ..module_utils.swarm_client.api.client import CONNECTION_SPEC, Client
from ..module_utils.swarm_client.api.errors import ClientError
from ..module_utils.swarm_client.api.levels import AgentClient
from ..module_utils.swarm_client.api.schema import OffsiteStatus
from ..module_utils.swarm_client.operations import offsite
from ..module_utils.swarm_client.rules.remedies import advise_verb
from ..module_utils.swarm_module import SwarmModule


def declare(module: SwarmModule, client: Client, result: dict[str, object]) -> OffsiteStatus:
    """Return the status afterwards. `result` says whether something has changed, also after a failure."""
    params, check, is_wanted = module.params, module.check_mode, module.params["state"] == "present"
    try:
        status = offsite.read_status(client)
    except ClientError as error:
        if not (check and error.no_cluster):
            raise
        result["changed"] = is_wanted
        if is_wanted:
            result.update(protection="untested", protection_reason=error.reason)
        return offsite.OFF
    if not is_wanted:
        result["changed"] = bool(status["Repository"])
        if status["Repository"] and not check:
            offsite.disable_copy(client)
        return offsite.OFF
    password = params["password"] or ""
    change = offsite.set_repository(client, params["repository"], params["keys"], password, dry_run=check)
    rights = change["Rights"]
    result.update(changed=change["Changed"], protection=rights["Protection"], protection_reason=rights["Summary"])
    if rights["Protection"] == "unusable" or (change["Changed"] and not check and rights["Protection"] != "protected"):
        module.warn(offsite.describe_rights(rights))
    if params["resume"] and (status["Paused"] or offsite.list_failing(status)):
        result["changed"] = True
        if not check:
            offsite.start_sync(client, resume=True)
    if check or not (result["changed"] or params["resume"]):
        return status
    status = offsite.await_results(client, params["wait_timeout"])
    if problems := [f"{copy['Volume']}: {copy['Problem']}" for copy in offsite.list_failing(status)]:
        raise ClientError(f"the off-site copy is not up to date: {'; '.join(problems)}")
    return status


def main() -> None:
    module = SwarmModule(
        argument_spec={
            **CONNECTION_SPEC,
            "state": {"type": "str", "choices": ["present", "absent"], "default": "present"},
            "repository": {"type": "str"},
            "keys": {"type": "str", "no_log": True},
            "password": {"type": "str", "no_log": True},
            "resume": {"type": "bool", "default": False},
            "wait_timeout": {"type": "int", "default": 3600},
        },
        required_if=[("state", "present", ("repository", "keys"))],
    )
    client = AgentClient(module.params["socket"], module.params["timeout"])
    result: dict[str, object] = {"changed": False}
    try:
        status = declare(module, client, result)
    except ClientError as error:
        module.fail_json(msg=error.reason, **result)
    for copy in status["Copies"]:
        if copy.get("Problem"):
            module.warn(f"The off-site copy is not up to date: {copy['Volume']}: {copy['Problem']}")
        if copy["State"] in ("uncovered", "waiting"):
            reason = copy.get("Reason") or "it has no backup yet"
            module.warn(f"The off-site copy does not cover {copy['Volume']}: {reason}")
    if status["Paused"]:
        module.warn(
            f"The off-site copy is paused. If the former cluster is permanently gone: {advise_verb('offsite resume')}"
        )
    append_only = status.get("AppendOnly", False)
    if append_only and result["changed"]:
        module.warn(offsite.APPEND_ONLY)
    module.exit_json(copies=status["Copies"], paused=status["Paused"], append_only=append_only, **result)


if __name__ == "__main__":
    main()
