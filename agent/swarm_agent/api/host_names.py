"""POST /swarm-agent/v1/host-names lets the tasks that replace Compose's containers keep their host names."""

from __future__ import annotations

import msgspec

from swarm_agent.model.errors import BadRequest, Unavailable
from swarm_agent.model.volume.volume_labels import NAME
from swarm_agent.system.engine import EngineError
from swarm_agent.worker.data_notes import locate_source
from swarm_agent.worker.host_names import VALID

from .context import LocalContext
from .message import Response, json_response


class FormerName(msgspec.Struct, frozen=True, rename="pascal"):
    """`service` is the name in the file. `sources` are the volumes and the paths of this host that its task writes."""

    service: str
    slot: int
    hostname: str
    sources: list[str]


async def note_names(context: LocalContext) -> Response:
    worker, names = context.node.worker, context.request.json(list[FormerName])
    if worker is None:
        raise Unavailable("this host is in no cluster")
    for name in names:
        has_valid_sources = all(source.startswith("/") or NAME.fullmatch(source) for source in name.sources)
        if not (has_valid_sources and VALID.fullmatch(name.service) and VALID.fullmatch(name.hostname)):
            raise BadRequest(f"the name, the host name or a source of service {name.service!r} is invalid")
        try:
            places = [await locate_source(context.engine, source) for source in name.sources]
            note = f"{name.service}.{name.slot}"
            await worker.notes.change(note, places, on_host=True, hostname=name.hostname, is_half_set_up=False)
        except (OSError, EngineError) as error:
            raise Unavailable(f"cannot note the host name of {name.service}: {error}") from None
    if context.node.membership is not None:  # the move has just removed Compose's networks, whose subnets are free now
        await context.node.membership.describer.report_changes()
    return json_response({})
