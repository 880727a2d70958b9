"""Handlers for the calls about this node: its membership, its backups and its own view of the cluster."""

from __future__ import annotations

import base64

from swarm_agent.model.base import decode
from swarm_agent.model.errors import BadRequest
from swarm_agent.model.report.quorum import QuorumRequest
from swarm_agent.model.requests import (
    InitRequest,
    JoinRequest,
    ManagersRequest,
    RestoreRequest,
    SnapshotRequest,
    UnlockRequest,
)
from swarm_agent.model.stack.usage import UsageQuestion

from .context import LocalContext
from .message import EMPTY, METRICS, Response, Stream, json_response


async def init(context: LocalContext) -> Response:
    return json_response(await context.node.init(context.request.json(InitRequest)))


async def join(context: LocalContext) -> Response:
    await context.node.join(context.request.json(JoinRequest))
    return EMPTY


async def leave(context: LocalContext) -> Response:
    await context.node.leave(context.request.flag("force"))
    return EMPTY


async def unlock(context: LocalContext) -> Response:
    await context.node.unlock(context.request.json(UnlockRequest).unlock_key)
    return EMPTY


async def try_managers(context: LocalContext) -> Response:
    context.node.try_managers(context.request.json(ManagersRequest).remote_addrs)
    return EMPTY


async def level(context: LocalContext) -> Response:
    return json_response(context.node.introspection.level())


async def quorum(context: LocalContext) -> Response:
    node = context.node
    return json_response(await node.introspection.quorum(*node.fault, survey=context.request.flag("survey")))


async def recover_quorum(context: LocalContext) -> Response:
    wanted = context.request.json(QuorumRequest)
    if wanted.path:
        await context.node.recover_from_backup(wanted, _read_secret(wanted.secret))
    else:
        await context.node.recover_quorum(wanted)
    return EMPTY


async def survey_backup(context: LocalContext) -> Response:
    wanted = context.request.json(QuorumRequest)
    return json_response(await context.node.survey_backup(wanted.path, _read_secret(wanted.secret)))


async def mesh(context: LocalContext) -> Response:
    return json_response(await context.node.mesh_report())


async def snapshot(context: LocalContext) -> Stream:
    secret = _read_secret(context.request.json(SnapshotRequest).secret)
    return Stream(await context.node.save_snapshot(secret), "application/octet-stream")


async def restore(context: LocalContext) -> Response:
    wanted = context.request.json(RestoreRequest)
    return json_response(await context.node.restore(wanted, _read_secret(wanted.secret)))


def _read_secret(text: str) -> bytes:
    """Decode a base64 secret. Raises BadRequest."""
    try:
        return base64.b64decode(text, validate=True)
    except ValueError:
        raise BadRequest("the secret must be base64") from None


async def members(context: LocalContext) -> Response:
    return json_response(context.node.introspection.members())


async def samples(context: LocalContext) -> Response:
    return json_response(context.node.samples())


async def traffic(context: LocalContext) -> Response:
    return json_response(context.node.traffic(context.term))


async def usage(context: LocalContext) -> Response:
    question = decode(UsageQuestion, context.request.query.get("question", "{}").encode())
    return json_response(await context.node.require_membership().usage.answer(question))


async def explain(context: LocalContext) -> Response:
    return json_response({"Lines": context.node.introspection.explain(context.request.query.get("term", ""))})


async def metrics(context: LocalContext) -> Response:
    text = await context.node.introspection.metrics()
    return Response(body=text.encode(), content_type=METRICS)
