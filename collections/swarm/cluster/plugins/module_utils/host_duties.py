# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The duties of an upgrade that only a host shows in its engine."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property

from .duties import AFTER, DutyTable
from .swarm_client.api.answers import Json
from .swarm_client.api.client import Client
from .swarm_client.api.errors import Unreachable

TASK_LABEL, SERVICE_LABEL = "com.docker.swarm.task.id", "com.docker.swarm.service.name"


@dataclass
class Host:
    """Reads what the duties ask for."""

    name: str
    engine: Client

    @cached_property
    def containers(self) -> list[Json]:
        try:
            return list(self.engine.get("/containers/json", all=1))
        except Unreachable:  # its text asks for the agent
            raise OSError("Docker does not run") from None


def _is_task(container: Json) -> bool:
    return TASK_LABEL in (container.get("Labels") or {})


DUTIES: DutyTable[Host] = DutyTable()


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
