"""Hands messages to `program.py`."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

from swarm_agent.model.errors import InvalidArgument, Unavailable
from swarm_agent.model.notification.notify_settings import ReceiverAddress
from swarm_agent.system.helper_process import HelperFailed, run_helper

from .messages import Notification
from .redaction import parts_of_address, without

PROGRAM = Path(__file__).with_name("program.py")
IN_A_REQUEST = 17.0  # seconds; a request to the managers has 20


async def send(address: ReceiverAddress, message: Notification | None, timeout: float = 60.0) -> str:
    """Send the message, or without one a heartbeat. Returns "" or the error."""
    step, arguments = ("send", message._asdict()) if message else ("beat", {})
    try:
        await run_helper(PROGRAM, step, {"url": address.url, **arguments}, timeout)
    except HelperFailed as error:
        # An object's address would make each error new, and so a write to the store.
        return without(re.sub(r" at 0x\w+", "", str(error)), parts_of_address(address.url))
    return ""


async def check(addresses: Sequence[ReceiverAddress]) -> None:
    """Raise a ClusterError unless Apprise can use all addresses."""
    if not (receivers := [one for one in addresses if not one.is_heartbeat]):
        return
    try:
        usable = await run_helper(PROGRAM, "check", {"urls": [one.url for one in receivers]}, IN_A_REQUEST)
    except HelperFailed as error:
        reason = without(str(error), (part for one in receivers for part in parts_of_address(one.url)))
        raise Unavailable(f"cannot check the addresses for notifications: {reason}") from None
    if not all(usable):
        raise InvalidArgument(
            f"Apprise cannot use the address {receivers[usable.index(False)].name}: check its scheme, encode special "
            "characters as %XX, and write a plain webhook as jsons://HOST/PATH"
        )
