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
  - The unit C(swarm-agent.socket) holds the agent's socket, so containers that mount it keep it through restarts.
  - The new version checks the settings before the running agent is touched.
  - A version whose Python is gone from the host is installed again.
  - It creates the system user C(swarm-access), as whom access keys log in. The user has no shell and no password.
  - It installs wireguard-go if the kernel lacks WireGuard and the distribution has that package.
  - It keeps needrestart from restarting the agent, the router, the floating address and the engine.
  - A version before 0.10.0, or below the feature level of the host's cluster, is refused.
  - A manager with autolock is unlocked after its restart, with the unlock key that the module read beforehand.
version_added: 0.1.0
extends_documentation_fragment:
  - swarm.cluster.attributes
options:
  state:
    description:
      - Whether the agent should be installed. V(absent) stops the agent and removes its versions, unit, settings and
        commands, the router and the user C(swarm-access). The host should leave its cluster first.
      - Other files in O(home) and O(state_dir) stay.
      - V(absent) fails, also in check mode, while a volume has data that was copied from a Compose project on the host.
    type: str
    choices: [present, absent]
    default: present
  state_dir:
    description:
      - Directory with certificates and state to also remove if O(state=absent). By default, it is kept.
      - If O(state=present), the directory is created. The agent uses it only if O(settings) names it too.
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
  router_unit:
    description:
      - Content of the systemd unit of the HTTP router. The module installs HAProxy if it is missing, and leaves
        C(haproxy.service) alone. The router serves once M(swarm.cluster.swarm_node) has set the option C(router).
      - If empty, the router is removed. If omitted, it stays as it is. An upgrade of the agent does not restart it.
    type: str
    version_added: 0.5.0
  router_address:
    description:
      - A floating IPv4 address that this router shares with others in its subnet. The module installs keepalived if it
        is missing, and leaves C(keepalived.service) alone. O(router_firewall) also allows its VRRP packets.
      - If empty, or with an empty O(router_unit), the address is removed. If omitted, it stays as it is.
    type: str
    version_added: 0.6.0
  router_firewall:
    description:
      - Whether to open the router's ports 80 and 443 in ufw and in firewalld's default zone. A port that has a rule is
        left alone. The module removes its rules with the router.
    type: bool
    default: true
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
  unlock_key:
    description:
      - Unlock key of a cluster with autolock. A locked manager is unlocked with it.
      - It is also needed to restart a manager whose cluster has no quorum. Without it, the module fails and changes
        nothing.
    type: str
    version_added: 0.5.0
  engine_root:
    description:
      - The engine's data root. The agent may write there, even if O(unit) has a sandbox that hides the directory.
    type: path
    version_added: 0.5.0
  backup_folders:
    description:
      - Folders in which the agent may write backups of volumes. A folder that does not exist is left out.
    type: list
    elements: path
    default: []
    version_added: 0.5.0
  tools:
    description:
      - Programs for volumes, backups and builds, to install if they are missing. If the host cannot get one, the
        module warns and continues. O(state=absent) does not remove them.
    type: list
    elements: str
    choices: [rsync, restic, ssh, tar, gzip, git, buildx]
    default: []
    version_added: 0.5.0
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
refused:
  description: Whether the module left the agent alone because a restart or a removal would have done harm.
  type: bool
  returned: failure
  version_added: 0.5.0
actions:
  description: One message for each change. In check mode, the changes that would be made.
  type: list
  elements: str
  returned: always
  sample: [installed swarm-agent-0123456789abcdef, restarted swarm-agent.service]
"""

import contextlib
import glob
import os
import shutil
from typing import NamedTuple

from ansible_collections.swarm.cluster.plugins.module_utils import (
    access_user,
    agent_units,
    autolock,
    contexts,
    data_tools,
    feature_level,
    moved_data,
    needrestart,
    own_files,
    router_address,
    router_host,
)
from ansible_collections.swarm.cluster.plugins.module_utils.agent_units import SERVICE, AgentUnits
from ansible_collections.swarm.cluster.plugins.module_utils.agenthome import Home, toml
from ansible_collections.swarm.cluster.plugins.module_utils.files import write_atomically
from ansible_collections.swarm.cluster.plugins.module_utils.host_state import (
    INACTIVE,
    RestartNote,
    check_recovery,
    read_state,
)
from ansible_collections.swarm.cluster.plugins.module_utils.hostfacts import complete_path
from ansible_collections.swarm.cluster.plugins.module_utils.pageunit import PageUnit
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.client import SOCKET, Client
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.errors import ClientError
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.polling import poll
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_module import SwarmModule

STATE_DIR = "/var/lib/swarm-agent"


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


class Found(NamedTuple):
    """What the host has, compared with the wanted version and files."""

    previous: str  # the version that `current` links to
    installed: bool
    activated: bool
    enabled: bool
    active: bool
    socket_lost: bool  # systemd does not hold the agent's socket
    stale_files: list  # the files that the agent or systemd must read again
    lacks_user: bool = False  # the user of access keys
    unfinished: bool = False  # an earlier run has failed during its restart


class Plan(NamedTuple):
    """Whether the agent needs a new process, and the changes as sentences for people."""

    restart: bool
    actions: list


def plan(version, found):
    """Decide what to do. Returns a Plan."""
    actions = [] if found.installed else [f"installed {version}"]
    if not found.activated:
        actions.append(f"switched from {found.previous} to {version}" if found.previous else f"switched to {version}")
    actions += [f"wrote {path}" for path in found.stale_files]
    if not found.enabled:
        actions.append(f"enabled {SERVICE}")
    outdated = not found.installed or found.previous != version or bool(found.stale_files) or found.lacks_user
    restart = outdated or found.unfinished or found.socket_lost or not found.active
    if restart:
        actions.append(f"restarted {SERVICE}" if found.active else f"started {SERVICE}")
    return Plan(restart, actions)


def state_before_restart(client):
    """Return the host's state in its cluster. An agent that does not answer counts as INACTIVE, so it may restart."""
    try:
        return read_state(client)
    except ClientError:
        return INACTIVE


def wait_for_return(module, client, before, note):
    """Wait until the host is back in its cluster. The module fails on timeout."""
    if before == INACTIVE:
        return
    for _waited in poll(module.params["wait_timeout"]):
        is_back, problem = check_recovery(client, before)
        if is_back:
            return
    module.fail_json(
        msg=f"The agent restarted, but this host is not back in its cluster within {module.params['wait_timeout']} "
        f"seconds: {problem}. Check the agent's log: journalctl -u {SERVICE}\n"
        f"Each further run waits for this host too. To go on without it, delete {note.path} there."
    )


def setting(module, name, default):
    """A setting that is text. The agent itself refuses other values, before they have any effect."""
    return str(module.params["settings"].get(name, default))


def find_reserves(state_dir):
    """Return the agent's reserves on other disks. Its state folder has a link to each."""
    links = glob.glob(os.path.join(glob.escape(state_dir), "swarm-reserve.*")) if state_dir else []
    return [path for path in map(os.path.realpath, links) if os.path.basename(path) == "swarm-reserve"]


def remove(module, home, units):
    """Uninstall the agent completely. Returns the actions, which check mode only plans."""
    page = PageUnit(module, "")
    actions = [*router_address.absent(module), *router_host.absent(module, agent_stays=False), *page.plan(False)]
    state = units.service.state()
    # The socket goes first, or a client could start the agent again.
    stopping = [unit for unit in (units.socket, units.service) if unit.state()["exists"]]
    actions += [f"stopped {unit.name}" for unit in stopping if unit.state()["active"]]
    if state["enabled"]:
        actions.append(f"disabled {SERVICE}")
    drop_ins = [agent_units.DROP_IN_FILE, agent_units.ENGINE_DROP_IN_FILE, *needrestart.FILES]
    written = [agent_units.UNIT_FILE, agent_units.SOCKET_FILE, *drop_ins]
    files = [*written, module.params["config"], setting(module, "socket", SOCKET), *home.commands()]
    state_dir = module.params["state_dir"] or ""
    files += [*find_reserves(state_dir), str(RestartNote(setting(module, "socket", SOCKET)).path)]
    for folder, own in ((home.path, home.list_own_entries()), (state_dir, own_files.list_state_entries(state_dir))):
        files += own_files.plan_removal(folder, own)
        if os.path.isdir(folder) and folder not in files:
            module.warn(f"{folder} stays, because it is not the agent's alone.")
    gone = [path for path in files if os.path.lexists(path)]
    actions += [f"removed {path}" for path in gone]
    actions += contexts.ensure(module.params["context"], False, module.check_mode)
    if module.check_mode:
        return actions + access_user.absent(module)
    page.apply(actions)
    for unit in stopping:
        unit.do("stop")
    if state["enabled"]:
        units.service.do("disable")
    for path in gone:
        if os.path.isdir(path) and not os.path.islink(path):
            shutil.rmtree(path)
        elif os.path.lexists(path):  # an agent that binds its socket removes it
            os.unlink(path)
    home.put_commands_back()
    for path in set(drop_ins).intersection(gone):
        with contextlib.suppress(OSError):  # not empty
            os.removedirs(os.path.dirname(path))
    if actions:
        units.service.reload_units()
    return actions + access_user.absent(module)


class Installation:
    """One run with `state: present`. Creating it reads the host and plans."""

    def __init__(self, module, home, units, version, settings):
        params, socket = module.params, setting(module, "socket", SOCKET)
        self.module, self.home, self.units, self.version = module, home, units, version
        self.client, self.note = Client(socket), RestartNote(socket)
        self.config = TextFile(params["config"], settings, 0o600)
        own = [setting(module, name, "") for name in ("state_dir", "run_dir") if name in params["settings"]]
        writable = [folder for folder in (*own, params["engine_root"], access_user.KEYS_FOLDER) if folder]
        if params["engine_root"] and os.path.islink(volumes := os.path.join(params["engine_root"], "volumes")):
            writable.append(volumes)
        writable += filter(os.path.isdir, params["backup_folders"])
        texts = agent_units.files(
            params["unit"], home.path, socket, setting(module, "socket_group", "docker"), writable
        )
        self.files = [self.config, *(TextFile(path, text, 0o644) for path, text in texts.items())]
        self.needrestart = [TextFile(path, text, mode) for path, (text, mode) in needrestart.FILES.items()]
        self.folders = [path for path in dict.fromkeys([*own, params["state_dir"]]) if path and not os.path.isdir(path)]
        self.page = PageUnit(module, params["page_unit"])
        self.user = access_user.AccessUser(module, socket)
        state, previous = units.service.state(), home.current()
        self.found = Found(
            previous=previous,
            installed=home.has(version),
            activated=home.activated(version),
            enabled=state["enabled"],
            active=state["active"],
            socket_lost=not units.socket_is_held(),
            stale_files=[file.path for file in self.files if file.differs],
            lacks_user=self.user.needs_restart,
            unfinished=self.note.path.exists(),
        )
        self.plan = plan(version, self.found)
        self.autolock = autolock.locks_on_restart(setting(module, "state_dir", STATE_DIR))
        self.unlocks = bool(
            self.autolock and params["unlock_key"] and state["active"] and autolock.is_locked(self.client)
        )

    def result(self):
        """The module's result if everything is carried out."""
        previous = self.found.previous
        actions = [*self.user.actions, *self.plan.actions, *self.page.plan(previous != self.version)]
        actions += [f"created {path}" for path in self.folders]
        actions += [f"wrote {file.path}" for file in self.needrestart if file.differs]
        diff = [{"before": file.found, "after": file.text, "before_header": file.path, "after_header": file.path}
                for file in (*self.files, *self.needrestart) if file.differs]  # fmt: skip
        if previous != self.version:
            diff.append({"before": {"version": previous}, "after": {"version": self.version}})
        created = contexts.ensure(self.module.params["context"], True, check=True)
        if created:
            actions += created
            diff.append({"before": {}, "after": {"contexts": created}})
        if self.unlocks:
            actions.append("unlocked the manager")
        return {"changed": bool(actions), "version": self.version, "previous": previous, "actions": actions,
                "diff": diff, "deferred": False}  # fmt: skip

    def unlock_key(self, before):
        """The key that the agent needs afterwards; "" if it needs none. Raises UnlockError."""
        if not self.autolock or not (self.plan.restart or self.unlocks):
            return ""
        given = self.module.params["unlock_key"] or ""
        if before == INACTIVE or before[0] == "locked":
            return given
        key = autolock.key_for_restart(self.client, given)
        self.module.no_log_values.add(key)
        return key

    def check_names(self):
        """Fail if the agent would replace something that is not its own."""
        state_dir, context = setting(self.module, "state_dir", STATE_DIR), self.module.params["context"]
        refusals = []
        if self.home.has_foreign_link():
            refusals.append(f"{self.home.link} belongs to another program. Set swarm_agent_home to another folder.")
        if f'"{state_dir}"' not in self.config.found and (taken := own_files.find_taken_names(state_dir)):
            refusals.append(f"The agent would replace {', '.join(taken)} in {state_dir}. Choose another state_dir.")
        if not self.found.previous and (owners := contexts.find_foreign(context)):
            refusals.append(
                f"The Docker context {context} of {' and '.join(owners)} leads to another engine, which would get the "
                f"commands meant for this cluster. Rename it: docker context create NAME --from {context} && "
                f"docker context rm {context}"
            )
        if refusals:
            self.module.fail_json(msg="\n".join(refusals), refused=True)

    def check_version(self):
        """Fail if the cluster would refuse the installed version, or that version the settings."""
        level = feature_level.of_installed(os.path.join(self.home.path, self.version))
        refusal = feature_level.refusal(level, feature_level.of_cluster(config=self.config.path))
        if refusal:
            self.module.fail_json(msg=refusal, refused=True)
        if not self.module.params["settings"]:
            return
        refusal = self.home.refusal_of(self.version, self.config.text, self.config.path)
        if refusal:
            self.module.fail_json(
                msg=f"The settings (swarm_agent_settings) are invalid, so the agent was left as it is. {refusal}",
                refused=True,
            )

    def apply(self, actions, key):
        """Switch to the installed version. Raises UnlockError."""
        if not self.found.activated:
            self.home.activate(self.version)
        for path in self.folders:
            os.makedirs(path, mode=0o700, exist_ok=True)
        for file in (*self.files, *self.needrestart):
            if file.differs:
                file.write()
        self.user.apply()
        self.units.service.reload_units()
        if not self.found.enabled:
            self.units.service.do("enable")
        if self.plan.restart:
            self.units.restart(keep_socket=not self.found.socket_lost)
        if key:
            autolock.unlock(self.client, key)
        contexts.ensure(self.module.params["context"], True, check=False)
        self.page.apply(actions)


def install(module, job):
    """Carry out an Installation and return its result. All that can refuse comes before any change to the agent."""
    params, result = module.params, job.result()
    if not result["changed"]:
        return result
    job.check_names()
    if not job.found.installed and not params["remote_archive"] and not module.check_mode:
        # Nothing has changed yet. The action plugin copies the archive and calls again.
        module.exit_json(**{**result, "changed": False, "needs_archive": True})
    before = state_before_restart(job.client) if job.plan.restart and job.found.active else INACTIVE
    try:
        key = job.unlock_key(before)
    except autolock.UnlockError as error:
        module.fail_json(msg=str(error), refused=True)
    if not job.found.installed and not module.check_mode:
        job.home.install(job.version, params["remote_archive"], params["checksum"])
    if job.plan.restart and job.home.has(job.version):
        job.check_version()
    if module.check_mode:
        return result
    # A locked manager is no part of the quorum, and the others may need it for their own restarts.
    if params["defer_restart"] and before != INACTIVE and before[0] != "locked":
        return {**result, "actions": [], "diff": [], "deferred": True}
    if job.plan.restart:
        before = job.note.begin(before, job.found.active)
    try:
        job.apply(result["actions"], key)
    except autolock.UnlockError as error:
        module.fail_json(msg=str(error))
    wait_for_return(module, job.client, before, job.note)
    job.note.finish()
    job.home.prune(params["keep"])
    return result


def companions(module):
    """Install the programs that work beside the agent. They need no restart of it. Returns the actions."""
    params = module.params
    actions = data_tools.ensure(module, params["tools"]) + data_tools.ensure_wireguard(module)
    if "" in (params["router_unit"], params["router_address"]):
        actions += router_address.absent(module)
    elif params["router_address"]:
        actions += router_address.present(module, params["router_address"], params["router_firewall"])
    if params["router_unit"]:
        return actions + router_host.present(module, params["router_unit"], params["router_firewall"])
    return actions + ([] if params["router_unit"] is None else router_host.absent(module, agent_stays=True))


def main():
    complete_path()
    module = SwarmModule(
        argument_spec={
            "state": {"type": "str", "choices": ["present", "absent"], "default": "present"},
            "state_dir": {"type": "path"},
            "archive": {"type": "path"},
            "remote_archive": {"type": "path"},
            "checksum": {"type": "str"},
            "settings": {"type": "dict", "default": {}},
            "unit": {"type": "str"},
            "page_unit": {"type": "str", "default": ""},
            "router_unit": {"type": "str"},
            "router_address": {"type": "str"},
            "router_firewall": {"type": "bool", "default": True},
            "home": {"type": "path", "default": "/opt/swarm-agent"},
            "config": {"type": "path", "default": "/etc/swarm-agent/agent.toml"},
            "context": {"type": "str", "default": ""},
            "keep": {"type": "int", "default": 1},
            "defer_restart": {"type": "bool", "default": False},
            "wait_timeout": {"type": "int", "default": 120},
            "unlock_key": {"type": "str", "no_log": True},
            "engine_root": {"type": "path"},
            "backup_folders": {"type": "list", "elements": "path", "default": []},
            "tools": {"type": "list", "elements": "str", "choices": list(data_tools.TOOLS), "default": []},
        },
        required_if=[("state", "present", ("archive", "unit"))],
    )
    home, units = Home(module, module.params["home"]), AgentUnits(module, setting(module, "socket", SOCKET))
    if module.params["state"] == "absent":
        if refusal := moved_data.explain_refusal(module.params["state_dir"] or setting(module, "state_dir", STATE_DIR)):
            module.fail_json(msg=refusal, refused=True)
        previous = home.current()
        actions = remove(module, home, units)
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
    result = install(module, Installation(module, home, units, version, settings))
    actions = [*result["actions"], *companions(module)]
    module.exit_json(**{**result, "actions": actions, "changed": bool(actions)})


if __name__ == "__main__":
    main()
