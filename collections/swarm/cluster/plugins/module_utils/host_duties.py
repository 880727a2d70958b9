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
from typing import Any

from . import engineconfig
from .duties import AFTER, BEFORE, DutyTable
from .swarm_client.api.answers import Json
from .swarm_client.api.client import Client
from .swarm_client.api.errors import Unreachable
from .swarm_client.rules.programs import name_program

TASK_LABEL, PROJECT_LABEL = "com.docker.swarm.task.id", "com.docker.compose.project"
SERVICE_LABEL = "com.docker.swarm.service.name"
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
    agent_home: str

    @cached_property
    def info(self) -> Json:
        return dict(self._ask_engine("/info"))

    @cached_property
    def containers(self) -> list[Json]:
        return list(self._ask_engine("/containers/json", all=1))

    def _ask_engine(self, path: str, **query: object) -> Any:
        try:
            return self.engine.get(path, **query)
        except Unreachable:  # its text asks for the agent
            raise OSError("Docker does not run") from None

    def has_lost_journal(self) -> bool:
        """Return whether the journal begins after the agent was first installed. Raises OSError and ValueError."""
        born = subprocess.run(["stat", "--format=%W", self.agent_home], capture_output=True, text=True, check=False)
        command = ["journalctl", "--quiet", "--no-pager", "--output=short-unix"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as journal:
            first = journal.stdout.readline() if journal.stdout else b""
            journal.kill()
        installed = int(born.stdout or 0)  # 0 if the file system does not say
        return not first or 0 < installed < float(first.split()[0])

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


def _name_image(container: Json) -> str:
    """Return the image's name without its version, or its id if the container has no name for it."""
    return str(container["Image"] if container["Image"].startswith("sha256:") else name_program(container["Image"]))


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
    "Earlier modules wrote their options to the journal. Rotate the secrets that you gave them; "
    "`journalctl --grep 'Invoked with'` shows what was logged. Look in forwarded logs and saved --diff output too.",
)
def find_logged_secrets(host: Host) -> Iterator[str]:
    if host.has_lost_journal():
        yield f"{host.name} (its journal no longer has all lines since the installation)"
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
    "This container writes to the data of a task, and may be a copy of it. The task's next start will wait while a "
    "copy runs or would start at boot. Remove the container if `swarm status` names it.",
)
def find_copies_of_tasks(host: Host) -> Iterator[str]:
    for container in (it for it in host.containers if not _is_task(it)):
        is_of_compose = PROJECT_LABEL in (container.get("Labels") or {})
        for task in filter(_is_task, host.containers):
            has_its_image = container["ImageID"] == task["ImageID"] or _name_image(container) == _name_image(task)
            if (is_of_compose or has_its_image) and _list_written_folders(task) & _list_written_folders(container):
                yield f"{container['Names'][0].lstrip('/')} on {host.name}"


@DUTIES.add(
    "0.11",
    AFTER,
    "The logs of this service's tasks have no size limit, and can fill the disk. Only new tasks get one: run "
    "`swarm restart` in its project, or `swarm docker service update --force SERVICE`.",
)
def find_unlimited_logs(host: Host) -> Iterator[str]:
    for task in (it for it in host.containers if _is_task(it) and it["State"] == "running"):
        details = host.engine.find(f"/containers/{task['Id']}/json") or {}
        logging = (details.get("HostConfig") or {}).get("LogConfig") or {}
        if logging.get("Type") == "json-file" and "max-size" not in (logging.get("Config") or {}):
            yield task["Labels"][SERVICE_LABEL]


@DUTIES.add(
    "0.9",
    AFTER,
    "This service's tasks have the engine's `log-driver: local`, whose logs the cluster cannot keep. Only new tasks "
    "get `json-file`: run `swarm restart` in its project, or `swarm docker service update --force SERVICE`.",
)
def find_local_log_drivers(host: Host) -> Iterator[str]:
    tasks = filter(_is_task, host.containers) if host.info.get("LoggingDriver") == "local" else ()
    for task in (it for it in tasks if it["State"] == "running"):
        details = host.engine.find(f"/containers/{task['Id']}/json") or {}
        if ((details.get("HostConfig") or {}).get("LogConfig") or {}).get("Type") == "local":
            yield task["Labels"][SERVICE_LABEL]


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
