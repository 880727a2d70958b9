"""Passes GET /distribution/NAME/json to the engine, and repeats it without a login that the registry refuses."""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from swarm_agent.images.logins import is_login_refused
from swarm_agent.model.errors import message_of

from .context import LocalContext
from .message import Response, json_response


async def look_up(context: LocalContext) -> Response:
    """Return the registry's answer. If only the second request succeeds, `LoginError` has the reason for the refusal,
    so that no client takes the answer as a proof of its login. If both fail, return the refusal."""
    answer = await context.forward()
    if answer.status == 200 or not context.request.headers.get("x-registry-auth"):
        return answer
    reason = " ".join(message_of(answer.body).split())
    if not is_login_refused(answer.status, reason):
        return answer
    anonymous = await replace(context, request=replace(context.request, headers={})).forward()
    if anonymous.status != 200:
        return answer
    warning = f"the registry refuses the login for {context.term} ({reason}), but gives the image without a login"
    return json_response({**msgspec.json.decode(anonymous.body), "LoginError": reason, "Warnings": [warning]})
