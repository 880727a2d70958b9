"""Errors that reach a user, each with the HTTP status of Swarm's API.

Docker's clients match on the texts, so many answers carry the prefix "rpc error: code = X desc = " of Swarm's managers.
Only the answer has it: `str(error)` goes into problems and logs without. The statuses follow moby's errdefs.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import wraps
from typing import ParamSpec, TypeVar

import msgspec

from swarm_client.rules.remedies import DISASTERS_PAGE

P = ParamSpec("P")
R = TypeVar("R")

WAY_TO_QUORUM = f"If half of the managers or more are lost for good, run `swarm recover`; see {DISASTERS_PAGE}."

_RPC_PREFIX = re.compile(r"rpc error: code = (\w+) desc = ")


def split_code(message: str) -> tuple[str, str]:
    """The gRPC code at the start of a message, or "", and the rest."""
    prefix = _RPC_PREFIX.match(message)
    return (prefix[1], message[prefix.end() :]) if prefix else ("", message)


class ClusterError(Exception):
    """Base of all errors for users. `cause` says what failed and why, `remedy` what to do, and `str(error)` both."""

    status = 500
    code = ""  # of gRPC
    kind = ""  # a word for programs, where the status does not tell enough; the response has it beside the message
    part = ""  # the field of the spec that it is about, such as "Mounts"

    def __init__(self, cause: str = "", *, remedy: str = "") -> None:
        code, self.cause = split_code(cause)  # another host's answer has its code in the text
        self.code, self.remedy = code or self.code, remedy
        super().__init__(f"{self.cause}; {remedy}" if remedy else self.cause)

    @property
    def message(self) -> str:
        """The text for Docker's clients."""
        return f"rpc error: code = {self.code} desc = {self}" if self.code else str(self)

    def answer(self) -> dict[str, str]:
        """The body of the error response. Most are exactly Swarm's, with only the message."""
        body = {"message": self.message}
        if self.remedy:
            body |= {"cause": self.cause, "remedy": self.remedy}
        if self.kind:
            body["kind"] = self.kind
        return body


class StatusError(ClusterError):
    """An error whose status is not that of its class."""

    def __init__(self, status: int, message: str) -> None:
        self.status = status
        super().__init__(message)


class concerning:
    """Name the field that the errors of a block or function are about. The innermost name counts.

    Each write of a service passes many of these, and `contextlib.contextmanager` costs ten calls for each.
    """

    def __init__(self, part: str) -> None:
        self._part = part

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if isinstance(error, ClusterError):
            error.part = error.part or self._part

    def __call__(self, function: Callable[P, R]) -> Callable[P, R]:
        @wraps(function)
        def call(*arguments: P.args, **options: P.kwargs) -> R:
            try:
                return function(*arguments, **options)
            except ClusterError as error:
                error.part = error.part or self._part
                raise

        return call


class _RpcError(ClusterError):
    """An error of the manager's control interface; its answer gets the gRPC prefix that Docker's clients know."""

    code = "Unknown"


class InvalidArgument(_RpcError):
    """The request's content is invalid."""

    code, status = "InvalidArgument", 400


class FailedPrecondition(_RpcError):
    """The request is well formed, but the cluster's state forbids it now."""

    code, status = "FailedPrecondition", 400


class NotFound(ClusterError):
    """No object has this id, name or prefix: "service X not found"."""

    status = 404


class AlreadyExists(_RpcError):
    """The name is taken."""

    code, status = "AlreadyExists", 409


class Unimplemented(_RpcError):
    """Swarm refuses this kind of change (501)."""

    code, status = "Unimplemented", 501


class PermissionDenied(_RpcError):
    """The request is refused regardless of the cluster's state, for example for a reserved label."""

    code, status = "PermissionDenied", 403


class UnknownError(_RpcError):
    """An error for which Swarm has no specific gRPC code, such as a constraint that cannot be parsed (500)."""


class OutOfSequence(_RpcError):
    """The object changed since the caller read it. 500, with the text that docker-py and Ansible modules retry on."""

    def __init__(self) -> None:
        super().__init__("update out of sequence")


class NoLeader(_RpcError):
    """The cluster has no leader, so its state can be neither read nor written."""

    def __init__(self) -> None:
        super().__init__(
            "The swarm does not have a leader. It's possible that too few managers are online. "
            f"Make sure more than half of the managers are online. {WAY_TO_QUORUM}"
        )


class BadRequest(ClusterError):
    """A request that the API layer itself refuses (no gRPC prefix): malformed JSON, versions, filters."""

    status = 400


class Unauthorized(ClusterError):
    """The unlock key is wrong."""

    status = 401


class Forbidden(ClusterError):
    """The request is valid, but refused regardless of the cluster's state."""

    status = 403


class Conflict(ClusterError):
    """An object with this name exists already (409 without gRPC prefix)."""

    status = 409


class Unavailable(ClusterError):
    """This node cannot serve the request: it is not in a cluster, is a worker, is locked, or cannot reach a manager."""

    status = 503


class SilentEngine(Unavailable):
    """The answer depends on an engine that has given none. Clients try again."""

    kind = "silent-engine"


@contextmanager
def refusing(prefix: str = "", kind: type[Exception] = InvalidArgument) -> Iterator[None]:
    """Raise a block's ValueError as `kind`, with `prefix` before its text."""
    try:
        yield
    except ValueError as error:
        raise kind(f"{prefix}{error}") from None


NOT_IN_SWARM = (
    'This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to connect this node to swarm '
    "and try again."
)
NOT_A_MANAGER = (
    "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this "
    "command on a manager node or promote the current node to a manager."
)
NO_SWARM = "This node is not part of a swarm"
SWARM_EXISTS = (
    'This node is already part of a swarm. Use "docker swarm leave" to leave this swarm and join another one.'
)
JOIN_TIMEOUT = (
    "Timeout was reached before node joined. The attempt to join the swarm will continue in the background. "
    'Use the "docker info" command to see the current swarm status of your node.'
)
NOT_READY_IN_TIME = (
    "this node could not become a manager: its management plane was not ready in time; see the agent's log"
)
MANAGER_NOT_READY = (
    "This node is not a swarm manager. Manager is being prepared or has trouble connecting to the cluster."
)
SWARM_LOCKED = (
    'Swarm is encrypted and needs to be unlocked before it can be used. Please use "docker swarm unlock" to unlock it.'
)
CERTIFICATES_EXPIRED = "Swarm certificates have expired."
LEAVE_LOCKED = "Swarm is encrypted and locked. Please unlock it first or use `--force` to ignore this message."
WRONG_UNLOCK_KEY = "swarm could not be unlocked: invalid key provided"
NOT_LOCKED = "swarm is not locked"
HOST_REMOVED = (
    "this host was removed from its cluster, so it has stopped its tasks and its router. Its volumes are still on its "
    "disk. To use it again, run `docker --context swarm swarm leave --force` on it, and then `swarm host add`"
)


def node_removed(node_id: str) -> str:
    """A manager's answer to a removed node. The node recognizes it by this text."""
    return f"node {node_id} was removed from the cluster"


def reason_of(error: BaseException) -> str:
    """An error's message for display, with a fallback for errors that have none, such as timeouts."""
    return str(error) or ("no answer in time" if isinstance(error, TimeoutError) else type(error).__name__)


def message_of(body: bytes) -> str:
    """The message of an error response, `{"message": …}`. For any other body, its first 500 characters."""
    try:
        return str(msgspec.json.decode(body)["message"])
    except (msgspec.MsgspecError, KeyError, TypeError):
        return body.decode("utf-8", "replace")[:500]


def leave_warning(reachable: int, unreachable: int) -> str:
    """Swarm's warning for a manager that leaves without --force.

    The counts include this manager. Both are 0 if it is not ready and does not know them."""
    text = "You are attempting to leave the swarm on a node that is participating as a manager. "
    if not reachable + unreachable:
        text += "Doing so may lose the consensus of your cluster. "
    elif reachable + unreachable == 1:
        return text + (
            "Removing the last manager erases all current state of the swarm. Use `--force` to ignore this message. "
        )
    elif reachable - 2 <= unreachable:  # Swarm's rule: a leaving manager still counts among those that must agree
        text += (
            f"Removing this node leaves {reachable - 1} managers out of {reachable + unreachable}. "
            "Without a Raft quorum your swarm will be inaccessible. "
        )
    return text + (
        "The only way to restore a swarm that has lost consensus is to reinitialize it with `--force-new-cluster`. "
        "Use `--force` to suppress this message."
    )
