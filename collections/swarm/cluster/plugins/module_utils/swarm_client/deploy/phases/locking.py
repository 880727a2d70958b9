"""The phase "lock": one deployment of a stack runs at a time."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from ...api.errors import ClientError
from ...resources.kills import KillWatch
from ...resources.stack_variables import VariablesChanged, digest_variables, read_variables
from ..changes import DeclareService, Remove
from ..deployment import Deployment
from ..rollout.lock import Lock, hold_lock


@contextlib.contextmanager
def lock_stack(deployment: Deployment) -> Iterator[Lock]:
    """Hold the stack's lock during the block."""
    stack, timeout = deployment.desired.name, deployment.options.timeout
    with hold_lock(deployment.client, stack, timeout, deployment.frontend.show_lock_holder) as lock:
        require_same_variables(deployment)
        yield lock


def require_same_variables(deployment: Deployment) -> None:
    """Raise VariablesChanged if the stored variables have changed since the files were read.

    The files are read before the lock is taken. Their old values must not undo a rotation."""
    stack, digest = deployment.desired.name, deployment.desired.variables.get("digest")
    if digest and digest != digest_variables(read_variables(deployment.client, stack)):
        raise VariablesChanged(
            f"the stored variables of {stack} have changed since this deployment read them. Nothing was changed; "
            f"deploy again."
        )


@contextlib.contextmanager
def report_kills(deployment: Deployment) -> Iterator[None]:
    """Warn of the tasks that the block has had killed, also if it fails."""
    kills, outcome = KillWatch(deployment.client), deployment.outcome

    def add_warnings() -> None:
        if deployment.options.wait and any(isinstance(it, DeclareService | Remove) for it in outcome.done):
            outcome.warnings += kills.list_warnings(deployment.desired.name)

    try:
        yield
    except ClientError:
        add_warnings()
        raise
    add_warnings()
