"""The endpoints of `swarmctl notify`. Both list the receivers, each with `Name` and `Error`."""

from __future__ import annotations

import asyncio

from swarm_agent.manager.control.notifications import configured
from swarm_agent.model.errors import FailedPrecondition, refusing
from swarm_agent.model.notification.notifications import AlertReceiver
from swarm_agent.status.notifications import sending
from swarm_agent.status.notifications.messages import Notification
from swarm_agent.status.services import host_name

from .context import Context
from .message import Response, json_response


async def list_receivers(context: Context) -> Response:
    view = await context.store.read()
    with refusing():
        _, addresses = configured(view)
    stored = {one.name: view.get(AlertReceiver, one.id) or AlertReceiver() for one in addresses}
    return json_response([{"Name": name, "Error": one.error, "Open": len(one.alerts)} for name, one in stored.items()])


async def send_test(context: Context) -> Response:
    view = await context.store.read()
    with refusing():
        settings, addresses = configured(view)
    if not addresses:
        raise FailedPrecondition("the cluster has no addresses for notifications", remedy="run: swarm notify set FILE")
    host = host_name(view, context.manager.node_id)
    text = f"Notifications reach this address. The leader, {host}, sent this test message."
    message = Notification(f"[{settings.name}] Test", text)
    deliveries = [sending.send(one, None if one.is_heartbeat else message, sending.IN_A_REQUEST) for one in addresses]
    errors = await asyncio.gather(*deliveries)
    return json_response([{"Name": one.name, "Error": error} for one, error in zip(addresses, errors, strict=True)])
