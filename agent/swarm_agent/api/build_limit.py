"""The limit of the builds on this host. A manager passes the same calls on from /swarm-agent/v1/nodes/ID/builds/limit.

POST /swarm-agent/v1/builds/limit  set it before a build
GET  /swarm-agent/v1/builds/limit  read it after a build that has failed
"""

from __future__ import annotations

from swarm_agent.images.build_limit import BuildLimit, NoLimit, cgroup_parent
from swarm_agent.model.base import Object
from swarm_agent.model.image import build_labels

from .context import LocalContext
from .images import upkeep_of
from .message import Response, json_response


class LimitRequest(Object, frozen=True):
    """`memory`: a size, as in the node's label; "" for what the host can spare."""

    memory: str = ""


async def apply(context: LocalContext) -> Response:
    """The answer has either the `CgroupParent` for the build, or the `Problem` that leaves it without a limit."""
    size = context.request.json(LimitRequest).memory
    memory, limit = build_labels.memory_of(size) if size else None, upkeep_of(context).build_limit
    driver = (await context.get("/info")).get("CgroupDriver", "")
    try:
        await limit.apply(memory)
    except NoLimit as problem:
        return json_response({"Problem": str(problem)})
    return json_response({"CgroupParent": cgroup_parent(driver), **_reading(limit)})


async def inspect(context: LocalContext) -> Response:
    return json_response(_reading(upkeep_of(context).build_limit))


def _reading(limit: BuildLimit) -> dict[str, int]:
    return {"Memory": limit.memory(), "Shortages": limit.shortages()}
