# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The duties of an upgrade that only a host shows: its journal, its engine and its variables in the inventory."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

from . import engineconfig
from .duties import AFTER, BEFORE, DutyTable
from .swarm_client.api.answers import Json
from .swarm_client.api.client import Client

TASK_LABEL, PROJECT_LABEL = "com.docker.swarm.task.id", "com.docker.compose.project"
BUILD_TOOLS = ("tar", "gzip", "git", "buildx")
JOURNAL_SECONDS = 60
_EMPTY = r"(?!None|\{\}|\[\]|NOT_LOGGING)"
_LOGGED_SECRETS = {
    "swarm_stack": rf" (definition|desired|env)={_EMPTY}",
    "swarm_service": rf" (args|command|env|logging)={_EMPTY}",
    "swarm_config": rf" data={_EMPTY}",
    "swarm_engine": r" options=.*(@|token|password|secret)",
}
"""What a line "Invoked with" of each module has if it may contain a secret."""


@dataclass
class Host:
    """Reads what the duties ask for. `tools` is None if the inventory's choice is not known."""

    name: str
    engine: Client
    engine_config: str
    tools: Sequence[str] | None

    @cached_property
    def info(self) -> Json:
        return dict(self.engine.get("/info"))

    @cached_property
    def containers(self) -> list[Json]:
        return list(self.engine.get("/containers/json", all=1))

    def read_invocations(self) -> list[str]:
        """Return the journal's lines about calls of Ansible's modules. Raises OSError."""
        command = ["journalctl", "--quiet", "--no-pager", "--all", "--output=short", "--grep=Invoked with"]
        try:
            done = subprocess.run(command, capture_output=True, timeout=JOURNAL_SECONDS, check=False)
        except subprocess.TimeoutExpired:
            raise OSError(f"the search of the journal took more than {JOURNAL_SECONDS} s") from None
        if done.returncode and done.stderr.strip():  # a search without a match has the code 1 too
            raise OSError(f"journalctl: {done.stderr.decode(errors='replace').strip()}")
        return done.stdout.decode(errors="replace").splitlines()


def _is_task(container: Json) -> bool:
    return TASK_LABEL in (container.get("Labels") or {})


def _list_written_folders(container: Json) -> set[str]:
    sources = {mount.get("Source") or "" for mount in container.get("Mounts") or () if mount.get("RW")}
    return {source for source in sources if source and not source.endswith(".sock")}


DUTIES: DutyTable[Host] = DutyTable()


@DUTIES.add("0.9", BEFORE, "Hosts now build with BuildKit. Add tar, gzip, git and buildx to `swarm_agent_tools`.")
def find_missing_build_tools(host: Host) -> Iterator[str]:
    if host.tools is not None and set(BUILD_TOOLS) - set(host.tools):
        yield host.name


@DUTIES.add(
    "0.9",
    BEFORE,
    "A reload makes this engine forget its `default-address-pools`, so a change of its options now restarts it. "
    'Containers keep running. If `docker info` reports "invalid Prefix", run `systemctl restart docker`.',
)
def find_address_pools(host: Host) -> Iterator[str]:
    if "default-address-pools" in engineconfig.list_reload_losses(host.info):
        yield host.name


@DUTIES.add(
    "0.9",
    AFTER,
    "Earlier modules have written their options to this host's journal. Rotate the secrets among them; "
    "`journalctl --grep 'Invoked with'` shows what was logged. Look in forwarded logs and saved --diff output too.",
)
def find_logged_secrets(host: Host) -> Iterator[str]:
    for line in host.read_invocations():
        caller, _words, options = line.partition("Invoked with")
        module = re.search(r"\bansible-(?:[\w.]+\.)?(swarm_\w+)", caller)
        if module and module[1] in _LOGGED_SECRETS and re.search(_LOGGED_SECRETS[module[1]], options):
            yield f"{module[1]} on {host.name}"


@DUTIES.add(
    "0.9",
    AFTER,
    "Every user of this host could read the proxy's password in daemon.json. Run site.yml or `swarm init`, which makes "
    "the file private, and change the password.",
)
def find_proxy_passwords(host: Host) -> Iterator[str]:
    proxies = engineconfig.read(host.engine_config).get("proxies") or {}
    if re.search(r":[^/@\"]+@", json.dumps(proxies)):
        yield host.name


@DUTIES.add(
    "0.9",
    AFTER,
    "This container of Compose writes to the data of a task. The task will wait while such a copy of it runs or would "
    "start at boot. Remove the container if `swarm status` names it.",
)
def find_compose_copies(host: Host) -> Iterator[str]:
    of_tasks = {folder for task in filter(_is_task, host.containers) for folder in _list_written_folders(task)}
    for container in host.containers:
        is_of_compose = PROJECT_LABEL in (container.get("Labels") or {}) and not _is_task(container)
        if is_of_compose and of_tasks & _list_written_folders(container):
            yield f"{container['Names'][0].lstrip('/')} on {host.name}"


@DUTIES.add(
    "0.9",
    AFTER,
    "This engine has `log-driver: local`, whose logs the cluster cannot keep. Run `swarm restart`, because only new "
    "tasks get `json-file`.",
)
def find_local_log_drivers(host: Host) -> Iterator[str]:
    if host.info.get("LoggingDriver") == "local" and any(map(_is_task, host.containers)):
        yield host.name


@DUTIES.add(
    "0.9",
    AFTER,
    "On a cluster network, this container with `ndots` will ask the cluster's DNS, which knows no links. "
    "Use --network-alias instead of --link.",
)
def find_links_with_ndots(host: Host) -> Iterator[str]:
    for container in (it for it in host.containers if not _is_task(it)):
        details = host.engine.find(f"/containers/{container['Id']}/json") or {}
        options = (details.get("HostConfig") or {}).get("DnsOptions") or ()
        networks = (details.get("NetworkSettings") or {}).get("Networks") or {}
        if any(it.startswith("ndots") for it in options) and any(it.get("Links") for it in networks.values()):
            yield f"{details['Name'].lstrip('/')} on {host.name}"
