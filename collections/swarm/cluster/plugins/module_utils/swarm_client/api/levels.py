"""Decides whether an agent is too old for a call. Its feature level says so, and a refusal alone does not: an engine
also answers 404 for an object that is being removed."""

from __future__ import annotations

from .client import Client
from .errors import ApiError, ClientError, Kind
from .schema import LevelReport

PATH = "/swarm-agent/v1/level"


def lacks_call(client: Client, error: ClientError, level: int, *, on_any_host: bool = False) -> bool:
    """Return whether a call was refused because it came with `level`, and the agent is older. Raises ClientError.

    `on_any_host` is for a call that the agent passes on to the leader or to another host."""
    if not _may_be_unknown(error):
        return False
    try:
        levels: LevelReport = client.get(PATH)
    except ApiError as refusal:
        if not _may_be_unknown(refusal):
            raise
        return True  # an agent before 0.5 has no level
    return levels["Cluster" if on_any_host else "Agent"] < level


def _may_be_unknown(error: ClientError) -> bool:
    """A worker takes a call that it does not know for one of the managers."""
    return error.status == 404 or error.kind == Kind.WORKER
