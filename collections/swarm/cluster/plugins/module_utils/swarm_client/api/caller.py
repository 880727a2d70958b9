"""Asks the cluster which access key a client uses. Each function costs a request."""

from __future__ import annotations

from .client import Client
from .errors import ClientError
from .schema import Caller

PATH = "/swarm-agent/v1/caller"


class OtherStack(ClientError):
    """The access key has no permission for the stack."""


def has_lost_access(error: ClientError) -> bool:
    """Return whether the key was removed, has expired or has lost access to the stack. A retry would not help."""
    return isinstance(error, OtherStack) or error.status == 401


def read_access_key(client: Client) -> Caller:
    """Return the access key, or {} for an administrator. Raises ClientError."""
    key: Caller = client.get(PATH)
    return key


def list_warnings(client: Client) -> list[str]:
    """Return a warning if the access key expires soon. Errors are ignored; the caller's own requests report them."""
    try:
        key: Caller = client.call("GET", PATH)
    except ClientError:
        return []
    if not key.get("Warning"):
        return []
    return [f"{key['Warning']}; an administrator can extend it with `swarm access grant {key['Name']} --expires 90d`"]


def require_administrator(client: Client, what: str, remedy: str = "") -> None:
    """Raise ClientError if the client uses an access key."""
    if key := read_access_key(client):
        cause = f"{what} is for administrators only; the access key {key['Name']} has the role {key['Role']}"
        raise ClientError(cause, remedy=remedy)


def require_stack(client: Client, stack: str) -> None:
    """Raise ClientError if the access key has no permission for the stack, which would otherwise seem not to exist."""
    if (key := read_access_key(client)) and stack not in key["Stacks"]:
        raise OtherStack(f"the access key {key['Name']} is for stack {', '.join(key['Stacks'])}, not for {stack}")
