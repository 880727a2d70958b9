"""What only a host can tell about its containers. Paths are below /swarm-agent/v1/:

GET  containers/ID/ports      the TCP ports on which it listens for other containers
GET  containers/ID/own-data   WrittenPaths: some of its files outside its mounts
POST containers/ID/successor  ?service=&slot=  lets that task's container begin with this one's own files
POST own-data                 task ids → the paths of each one's data; the statuses of running tasks get them too
POST probes                   list[PortProbe] → the result of each
"""

from __future__ import annotations

import asyncio

from swarm_agent.model.errors import BadRequest, Unavailable
from swarm_agent.system.engine import suppress_refusal
from swarm_agent.worker import own_files, probes, sockets
from swarm_agent.worker.host_names import VALID
from swarm_agent.worker.worker import Worker
from swarm_client.rules.folders import SCRATCH

from .context import LocalContext
from .message import Response, json_response

PROBES_AT_ONCE = 16
MOST_PROBES = 2000


def _find_worker(context: LocalContext) -> Worker:
    if context.node.worker is None:
        raise Unavailable("this host is in no cluster")
    return context.node.worker


async def list_ports(context: LocalContext) -> Response:
    container = await _find_worker(context).engine.inspect(context.term)
    return json_response(sorted(sockets.listening(await sockets.snapshot(container.state.pid) or ())))


async def show_own_data(context: LocalContext) -> Response:
    labels = {SCRATCH: context.request.query.get("scratch", "")}
    return json_response(await own_files.find_files(_find_worker(context).engine, context.term, labels))


async def note_successor(context: LocalContext) -> Response:
    worker, service, slot = _find_worker(context), *(context.request.query.get(it, "") for it in ("service", "slot"))
    if not VALID.fullmatch(service) or not slot.isdecimal():
        raise BadRequest("name the task with ?service=NAME&slot=NUMBER")
    container = await worker.engine.inspect(context.term)
    await asyncio.to_thread(worker.moved.note, service, int(slot), container.id)
    return json_response({})


async def report_own_data(context: LocalContext) -> Response:
    return json_response(await _find_worker(context).find_own_data(context.request.json(list[str])))


async def run_probes(context: LocalContext) -> Response:
    engine, asked = _find_worker(context).engine, context.request.json(list[probes.PortProbe])
    if len(asked) > MOST_PROBES or not all(0 < probe.port < 1 << 16 and probe.name.isprintable() for probe in asked):
        raise BadRequest(f"a request may have up to {MOST_PROBES} probes, each with a port and a name")
    turns = asyncio.Semaphore(PROBES_AT_ONCE)

    async def run(probe: probes.PortProbe) -> int:
        async with turns:
            if not probe.source:
                return await probes.probe_published(probe, [probe.name, "127.0.0.1"])
            with suppress_refusal(404):
                return await probes.probe_inside(probe, await engine.inspect(probe.source))
            return probes.SILENT

    return json_response(await asyncio.gather(*map(run, asked)))
