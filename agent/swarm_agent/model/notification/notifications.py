"""What the cluster stores about notifications, so that a new leader repeats none and loses none."""

from __future__ import annotations

from typing import ClassVar

from swarm_agent.model.base import Object
from swarm_agent.model.objects import Stored

REFUSED = "it refused a message, and got only a short notice"


class Alert(Object, frozen=True):
    """A problem that has lasted. Times are RFC 3339. Alerts with the same `raised` count as one incident."""

    kind: str = ""
    name: str = ""
    text: str = ""
    reason: str = ""
    severity: str = ""
    raised: str = ""
    sent: bool = False
    ended: str = ""


class AlertReceiver(Stored, frozen=True):
    """What one address has been told, and what it is owed. The id is that of its `ReceiverAddress`."""

    KIND: ClassVar[str] = "alert receiver"

    alerts: dict[str, Alert] = {}
    error: str = ""  # of the last attempt
    outdated_at: str = ""  # when it last got the list of outdated images

    @property
    def has_refused(self) -> bool:
        """Whether the receiver works, and the error is about one message."""
        return self.error.startswith(REFUSED)
