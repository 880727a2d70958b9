"""The problems of notifications themselves."""

from __future__ import annotations

from collections.abc import Iterator

from swarm_agent.manager.control.notifications import configured
from swarm_agent.model.notification.notifications import AlertReceiver
from swarm_agent.store.view import Reader

from .schema import Problem

KIND = "notification"


def problems(view: Reader, now: int) -> Iterator[Problem]:
    try:
        _, addresses = configured(view)
    except ValueError as error:
        yield Problem(kind=KIND, id="", name="notifications", text="notifications are not sent", reason=str(error))
        return
    for address in addresses:
        if (receiver := view.get(AlertReceiver, address.id)) is not None and receiver.error:
            text = "a receiver has refused a message" if receiver.has_refused else "a receiver of notifications fails"
            yield Problem(kind=KIND, id=address.id, name=address.name, text=text, reason=receiver.error)
