"""A run: one command in a new task that has a service's image, variables, secrets, networks and volumes.

    POST /swarm-agent/v1/runs             RunRequest; the answer has the `ID` of a new job, and `Warnings`
    POST /swarm-agent/v1/runs/ID/start    starts its task, which waits as `ready` so that the client can attach first
    POST /swarm-agent/v1/runs/ID/renew    says that the client is alive

The task is never replaced, because a command must not run twice. The client removes the job. The leader does so if the
client stays silent, unless the run is detached and its task still runs.
"""

from __future__ import annotations

from collections.abc import Mapping

from swarm_agent.model.base import Object
from swarm_agent.model.objects import Service
from swarm_agent.model.specs import ServiceSpec

from .depends_on import STACK

RUN_OF = "swarm.run.of"
"""A label of the job: the name of its service."""
RUN_STACK = "swarm.run.stack"
"""That service's stack. Deployments would take a job with the stack's own label for an orphan."""
DETACHED = "swarm.run.detached"
LEASE = 60.0  # seconds


class RunRequest(Object, frozen=True):
    """What is None or empty stays as in the service."""

    service: str = ""
    spec: ServiceSpec | None = None  # in place of `service`, for one that is not deployed
    registry_auth: str = ""  # for that spec's image
    slot: int = 1  # whose volumes it gets
    entrypoint: list[str] | None = None
    args: list[str] = []
    env: list[str] = []
    user: str = ""
    dir: str = ""
    tty: bool = False
    stdin: bool = False
    detach: bool = False
    share_volumes: bool = False  # it may write beside the service's task


def stack_in(labels: Mapping[str, str]) -> str:
    """The stack of a service or a run with these labels."""
    return labels.get(STACK, labels.get(RUN_STACK, ""))


def is_run(service: Service) -> bool:
    return RUN_OF in service.spec.labels and service.spec.mode.replicated_job is not None


def is_started(service: Service) -> bool:
    return service.released >= 0
