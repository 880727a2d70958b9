"""What a host has that the cluster did not create, as far as it concerns one stack.

GET /swarm-agent/v1/surveys/STACK asks all hosts, and GET /swarm-agent/v1/own-survey/STACK the one that answers. Both
take the comma-separated lists `volumes`, `ports` (as 80/tcp) and `networks`. Nothing of a survey is stored.
"""

from __future__ import annotations

from swarm_agent.model.base import Object


class BoundPort(Object, frozen=True):
    number: int
    protocol: str
    address: str = ""  # "" for all of the host's

    def __str__(self) -> str:
        return f"{self.number}/{self.protocol}"


class ForeignMount(Object, frozen=True):
    type: str
    source: str  # a volume's name, or a path of the host
    target: str = ""
    is_writable: bool = False


class ForeignContainer(Object, frozen=True):
    id: str = ""
    name: str = ""
    project: str = ""  # of Compose, like the next two
    service: str = ""
    is_one_off: bool = False
    image: str = ""
    state: str = ""
    restart: str = ""
    has_run: bool = False
    starts_at_boot: bool = False
    copy_of: str = ""  # the service of the cluster whose program it runs on the same data
    mounts: list[ForeignMount] = []
    ports: list[BoundPort] = []


class ForeignListener(Object, frozen=True):
    port: BoundPort
    process: str = ""


class ForeignNetwork(Object, frozen=True):
    name: str
    id: str = ""
    driver: str = ""
    project: str = ""


class OutdatedName(Object, frozen=True):
    """A container's name that stays reserved without a task, because these volumes have newer data than Compose."""

    name: str
    volumes: list[str] = []


class HostSurvey(Object, frozen=True):
    node_id: str = ""
    hostname: str = ""
    error: str = ""  # why the rest is unknown
    containers: list[ForeignContainer] = []
    listeners: list[ForeignListener] = []
    networks: list[ForeignNetwork] = []
    reserved: list[str] = []  # the names of containers that the stack's tasks keep from its Compose project
    outdated: list[OutdatedName] = []
