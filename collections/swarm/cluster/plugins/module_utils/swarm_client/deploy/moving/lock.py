"""Lets one client at a time move a Compose project into a stack.

The lock is a config, because only one client can create a name, in every release. Its holder updates it every few
seconds. A client that sees no update for EXPIRY seconds removes it. So no two clocks are compared.
"""

from __future__ import annotations

import base64
import contextlib
import os
import threading
import time
from collections.abc import Iterator

from ...api.client import Client
from ...api.errors import ApiError, ClientError
from ...api.failover import write_once
from ...api.parts import labels_of
from ...api.polling import Tell
from ...api.schema import Config, ConfigSpec
from ...resources.origins import identify_user
from ...rules.locks import name_lock
from ...rules.words import format_stamp

EXPIRY, RENEWAL, POLL = 30.0, 5.0, 0.5  # seconds
HOLDER = "swarm.deploy.holder"


def _find_config(client: Client, name_or_id: str) -> Config | None:
    config: Config | None = client.find(f"/configs/{name_or_id}")
    return config


class Lock:
    """A lock that this client has taken."""

    def __init__(self, client: Client, config_id: str) -> None:
        self._client, self._id = client, config_id

    def confirm(self) -> Config:
        """Raise ClientError unless this client still has the lock. It may have slept, as a laptop does."""
        config = _find_config(self._client, self._id)
        if config is None:
            raise ClientError("this move has lost its lock, so another one may have overtaken it; deploy again")
        return config

    def renew_until(self, over: threading.Event) -> None:
        """Show that this client is alive."""
        while not over.wait(RENEWAL):
            with contextlib.suppress(ClientError):
                write_once(self._renew)

    def _renew(self) -> None:
        config = self.confirm()
        self._client.post(f"/configs/{self._id}/update", config["Spec"], version=config["Version"]["Index"])


@contextlib.contextmanager
def hold_lock(client: Client, stack: str, timeout: float, waiting: Tell) -> Iterator[Lock]:
    """Hold the lock of a stack's move. `waiting` is told about each other holder. Raises ClientError."""
    config_id = _take_lock(client, stack, timeout, waiting)
    lock, over = Lock(client, config_id), threading.Event()
    threading.Thread(target=lock.renew_until, args=(over,), daemon=True).start()
    try:
        yield lock
    finally:
        over.set()
        with contextlib.suppress(ClientError):  # it expires
            client.delete(f"/configs/{config_id}")


def _take_lock(client: Client, stack: str, timeout: float, waiting: Tell) -> str:
    name, me = name_lock(stack), f"{identify_user()} (process {os.getpid()})"
    token = base64.b64encode(f"{me} {os.urandom(8).hex()}".encode()).decode()  # two containers can have the same `me`
    body: ConfigSpec = {"Name": name, "Labels": {HOLDER: me}, "Data": token}
    deadline = time.monotonic() + max(timeout, 2 * EXPIRY)

    def find_own_lock() -> Config | None:
        config = _find_config(client, name)
        return config if config and config["Spec"].get("Data") == token else None

    while True:
        if other := _find_config(client, name):  # a read comes first, because it waits out an election
            since = format_stamp(other["CreatedAt"])
            text = f"{labels_of(other).get(HOLDER, 'somebody')} has been moving {stack} from Compose since {since}"
            waiting(text)
            if not _await_release(client, other, deadline):
                raise ClientError(f"{text}, and has not finished; nothing was changed")
        try:
            return str(write_once(lambda: client.post("/configs/create", body), find_own_lock)["ID"])
        except ApiError as error:
            if error.status != 409:
                raise


def _await_release(client: Client, config: Config, deadline: float) -> bool:
    """Wait until this lock is gone or has expired. Returns False at the deadline."""
    silence = 0.0  # it counts polls, so that the holder is not blamed for an election or for our own sleep
    while time.monotonic() < deadline:
        time.sleep(POLL)
        if (now := _find_config(client, config["ID"])) is None:
            return True
        silence, config = silence + POLL if now["Version"] == config["Version"] else 0.0, now
        if silence >= EXPIRY:
            with contextlib.suppress(ApiError):  # another client was faster
                client.delete(f"/configs/{config['ID']}")
    return False
