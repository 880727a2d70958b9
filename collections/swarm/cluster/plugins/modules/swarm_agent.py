#!/usr/bin/python
# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later

"""Installs, configures and runs the agent. The action plugin of the same name copies the archive to the host."""

from __future__ import annotations

DOCUMENTATION = r"""
module: swarm_agent
short_description: Install and run the agent on a host
description:
  - Installs the agent in a virtual environment, writes its settings and systemd unit, and runs it as a service. The
    agent comes from the archive that C(agent/package.py) builds on the controller. No package index is needed.
  - The archive name contains a hash of its content. The module copies and installs the archive only on hosts that do
    not have this version.
  - The agent restarts only if its version, settings or unit changed. A restart does not stop containers. If the host is
    in a cluster, the module waits until the host is back in the cluster.
version_added: 0.1.0
author:
  - swarm.cluster contributors (@swarm-cluster)
extends_documentation_fragment:
  - swarm.cluster.attributes
options:
  state:
    description:
      - Whether the agent should be installed. V(absent) stops the agent and removes its versions, unit, settings and
        commands. The host should leave its cluster first.
    type: str
    choices: [present, absent]
    default: present
  state_dir:
    description:
      - Directory with certificates and state to also remove if O(state=absent). By default, it is kept.
    type: path
  archive:
    description:
      - Path of the archive on the controller. Required if O(state=present). A relative path starts at the directory
        where Ansible was started.
    type: path
  remote_archive:
    description:
      - Path of the same archive on the host, if it is already there. If omitted, the module copies the archive to the
        host temporarily.
    type: path
  checksum:
    description:
      - SHA-256 checksum of the archive, in hexadecimal. The host rejects an archive that does not match. If the archive
        is copied to the host, the checksum of the file on the controller is used.
    type: str
    version_added: 0.4.0
  settings:
    description:
      - Agent settings to write to O(config). Omitted settings keep the agent's defaults.
    type: dict
    default: {}
  unit:
    description:
      - Content of the systemd unit. Required if O(state=present).
    type: str
  page_unit:
    description:
      - Content of the systemd unit that serves the cluster's web page. If empty, the host does not serve the page.
    type: str
    default: ""
    version_added: 0.5.0
  home:
    description:
      - Directory on the host that holds the installed agent versions.
    type: path
    default: /opt/swarm-agent
  config:
    description:
      - Path of the settings file.
    type: path
    default: /etc/swarm-agent/agent.toml
  context:
    description:
      - Name of the docker CLI context for the cluster. The context is created for the user that runs the module and for
        the connecting user. If empty, no context is created.
    type: str
    default: ""
    version_added: 0.5.0
  keep:
    description:
      - Number of versions to keep in addition to the running one.
    type: int
    default: 1
  defer_restart:
    description:
      - Whether to postpone a required agent restart if the host is in a cluster. The new version is installed, but not
        started.
      - To switch to it, run the module again without this option, one host at a time. Managers lose quorum if they
        restart at the same time.
    type: bool
    default: false
    version_added: 0.3.0
  wait_timeout:
    description:
      - Seconds to wait for the host to be back in its cluster after the agent restarts.
    type: int
    default: 120
    version_added: 0.3.0
seealso:
  - module: swarm.cluster.swarm_engine
  - module: swarm.cluster.swarm_cluster
"""

EXAMPLES = r"""
- name: Run the agent
  swarm.cluster.swarm_agent:
    archive: .cache/swarm-agent-0123456789abcdef.tar.gz
    unit: "{{ lookup('ansible.builtin.file', 'swarm-agent.service') }}"
    settings:
      log_level: debug

- name: Remove the agent and its state
  swarm.cluster.swarm_agent:
    state: absent
    state_dir: /var/lib/swarm-agent
"""

RETURN = r"""
version:
  description: Name of the running version. Empty if there is none.
  type: str
  returned: always
  sample: swarm-agent-0123456789abcdef
previous:
  description: Name of the previously running version. Empty if there was none.
  type: str
  returned: always
  sample: swarm-agent-fedcba9876543210
deferred:
  description: Whether the restart was postponed because of O(defer_restart=true).
  type: bool
  returned: with O(state=present)
actions:
  description: One message for each change. In check mode, the changes that would be made.
  type: list
  elements: str
  returned: always
  sample: [installed swarm-agent-0123456789abcdef, restarted swarm-agent.service]
"""

import os
import shutil

from ansible.module_utils.basic import AnsibleModule
from ansible_collections.swarm.cluster.plugins.module_utils import contexts
from ansible_collections.swarm.cluster.plugins.module_utils.agenthome import Home, toml
from ansible_collections.swarm.cluster.plugins.module_utils.client import SOCKET, Client, ClientError
from ansible_collections.swarm.cluster.plugins.module_utils.files import write_atomically
from ansible_collections.swarm.cluster.plugins.module_utils.host_state import INACTIVE, check_recovery, read_state
from ansible_collections.swarm.cluster.plugins.module_utils.pageunit import PageUnit
from ansible_collections.swarm.cluster.plugins.module_utils.polling import TimedOut, until
from ansible_collections.swarm.cluster.plugins.module_utils.systemd import Unit

SERVICE = "swarm-agent.service"
UNIT_FILE = f"/etc/systemd/system/{SERVICE}"


class TextFile:
    """A file whose entire content this module manages."""

    def __init__(self, path, text, mode):
        self.path = path
        self.text = text
        self.mode = mode
        try:
            with open(path) as file:
                self.found = file.read()
            self.differs = self.found != text or os.stat(path).st_mode & 0o777 != mode
        except FileNotFoundError:
            self.found, self.differs = "", True

    def write(self):
        """Replace the file atomically."""
        write_atomically(self.path, self.text, self.mode)


def plan(version, previous, installed, activated, files, state):
    """List the needed actions, one sentence each."""
    actions = [] if installed else [f"installed {version}"]
    if not activated:
        actions.append(f"switched from {previous} to {version}" if previous else f"switched to {version}")
    actions += [f"wrote {file.path}" for file in files if file.differs]
    if not state["enabled"]:
        actions.append(f"enabled {SERVICE}")
    if not state["active"]:
        actions.append(f"started {SERVICE}")
    elif not installed or previous != version or any(file.differs for file in files):
        actions.append(f"restarted {SERVICE}")
    return actions


def state_before_restart(client):
    """Return the host's state in its cluster. An agent that does not answer counts as INACTIVE, so it may restart."""
    try:
        return read_state(client)
    except ClientError:
        return INACTIVE


def wait_for_return(module, client, before):
    """Wait until the host is back in its cluster. The module fails on timeout."""
    if before == INACTIVE:
        return
    try:
        until(lambda: check_recovery(client, before), module.params["wait_timeout"])
    except TimedOut as error:
        module.fail_json(
            msg=f"The agent restarted, but this host is not back in its cluster within {module.params['wait_timeout']} "
            f"seconds: {error.last}. Check the agent's log: journalctl -u {SERVICE}"
        )


def remove(module, home, unit):
    """Uninstall the agent completely. Returns the actions, which check mode only plans."""
    page = PageUnit(module, "")
    actions, state = page.plan(False), unit.state()
    if state["active"]:
        actions.append(f"stopped {SERVICE}")
    if state["enabled"]:
        actions.append(f"disabled {SERVICE}")
    files = [UNIT_FILE, module.params["config"], *home.commands()]
    folders = [home.path, module.params["state_dir"]]
    gone = [path for path in (*files, *folders) if path and os.path.lexists(path)]
    actions += [f"removed {path}" for path in gone]
    actions += contexts.ensure(module.params["context"], False, module.check_mode)
    if module.check_mode:
        return actions
    page.apply(actions)
    for verb, action in (("stop", "stopped"), ("disable", "disabled")):
        if f"{action} {SERVICE}" in actions:
            unit.do(verb)
    for path in gone:
        if os.path.isdir(path) and not os.path.islink(path):
            shutil.rmtree(path)
        else:
            os.unlink(path)
    if actions:
        unit.reload_units()
    return actions


def main():
    module = AnsibleModule(
        argument_spec={
            "state": {"type": "str", "choices": ["present", "absent"], "default": "present"},
            "state_dir": {"type": "path"},
            "archive": {"type": "path"},
            "remote_archive": {"type": "path"},
            "checksum": {"type": "str"},
            "settings": {"type": "dict", "default": {}},
            "unit": {"type": "str"},
            "page_unit": {"type": "str", "default": ""},
            "home": {"type": "path", "default": "/opt/swarm-agent"},
            "config": {"type": "path", "default": "/etc/swarm-agent/agent.toml"},
            "context": {"type": "str", "default": ""},
            "keep": {"type": "int", "default": 1},
            "defer_restart": {"type": "bool", "default": False},
            "wait_timeout": {"type": "int", "default": 120},
        },
        required_if=[("state", "present", ("archive", "unit"))],
        supports_check_mode=True,
    )
    home, unit = Home(module, module.params["home"]), Unit(module, SERVICE)
    if module.params["state"] == "absent":
        previous = home.current()
        actions = remove(module, home, unit)
        diff = {"before": {"version": previous}, "after": {"version": ""}} if previous else {}
        module.exit_json(changed=bool(actions), version="", previous=previous, actions=actions, diff=diff)
    name = os.path.basename(module.params["archive"])
    version = name[: -len(".tar.gz")]
    if not name.startswith("swarm-agent-") or not name.endswith(".tar.gz"):
        module.fail_json(msg=f"{name} is not an agent archive; build swarm-agent-HASH.tar.gz with agent/package.py")
    try:
        settings = toml(module.params["settings"])
    except ValueError as error:
        module.fail_json(msg=str(error))
    files = [
        TextFile(module.params["config"], settings, 0o600),
        TextFile(UNIT_FILE, module.params["unit"].rstrip("\n") + "\n", 0o644),
    ]
    state, previous, installed = unit.state(), home.current(), home.has(version)
    activated = home.activated(version)
    actions = plan(version, previous, installed, activated, files, state)
    page = PageUnit(module, module.params["page_unit"])
    actions += page.plan(previous != version)
    created = contexts.ensure(module.params["context"], True, check=True)
    diff = [{"before": file.found, "after": file.text, "before_header": file.path, "after_header": file.path}
            for file in files if file.differs]  # fmt: skip
    if previous != version:
        diff.append({"before": {"version": previous}, "after": {"version": version}})
    if created:
        actions += created
        diff.append({"before": {}, "after": {"contexts": created}})
    result = {"changed": bool(actions), "version": version, "previous": previous, "actions": actions, "diff": diff}
    result["deferred"] = False
    if module.check_mode or not actions:
        module.exit_json(**result)
    client = Client(module.params["settings"].get("socket", SOCKET))
    before = state_before_restart(client) if f"restarted {SERVICE}" in actions else INACTIVE
    if not installed:
        if not module.params["remote_archive"]:
            # Nothing has changed yet. The action plugin copies the archive and calls again.
            module.exit_json(**{**result, "changed": False, "needs_archive": True})
        home.install(version, module.params["remote_archive"], module.params["checksum"])
    if module.params["defer_restart"] and before != INACTIVE:
        module.exit_json(**{**result, "changed": False, "actions": [], "diff": [], "deferred": True})
    if not activated:
        home.activate(version)
    for file in files:
        if file.differs:
            file.write()
    unit.reload_units()
    if not state["enabled"]:
        unit.do("enable")
    for verb in ("start", "restart"):
        if f"{verb}ed {SERVICE}" in actions:
            unit.do(verb)
    contexts.ensure(module.params["context"], True, check=False)
    page.apply(actions)
    wait_for_return(module, client, before)
    home.prune(module.params["keep"])
    module.exit_json(**result)


if __name__ == "__main__":
    main()
