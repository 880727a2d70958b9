"""Reads a cluster and waits for it. In check mode, a host may lack the agent or the cluster that an earlier task would
have created. Reads then return an empty value instead of failing."""

from __future__ import annotations

from .errors import ApiError, ClientError, Unreachable
from .polling import poll

ATTEMPTS = 10


class Access:
    """Reads a cluster and waits for it. With `check`, the cluster need not exist yet."""

    def __init__(self, client, check, wait_timeout):
        self.client = client
        self.check = check
        self.wait_timeout = wait_timeout

    def ask(self, path, nothing=None, **query):
        """Send a GET request. In check mode, return `nothing` if there is no agent or no cluster yet."""
        try:
            return self.client.get(path, **query)
        except (Unreachable, ApiError) as error:
            if self.check and error.no_cluster:
                return nothing
            raise

    def named(self, path, name):
        """Return the object with exactly this name from the list at `path`, or None."""
        found = self.ask(path, [], filters={"name": {name: True}})
        return next((item for item in found if (item.get("Spec") or item).get("Name") == name), None)

    def wait_until(self, ask, subject):
        """Poll until `ask` returns (True, observation). On timeout, the error includes the last observation."""
        for _waited in poll(self.wait_timeout):
            done, seen = ask()
            if done:
                return seen
        last = seen if isinstance(seen, str) else "; ".join(map(str, seen)) or "nothing"
        raise ClientError(f"{subject} after {self.wait_timeout} s; last seen: {last}")
