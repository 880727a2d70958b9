"""Tells a misspelt stack from one that has nothing to show or remove."""

from __future__ import annotations

from swarm_cli.session import Session
from swarm_client.api.errors import ClientError
from swarm_client.resources import history
from swarm_client.resources.previews import list_setups
from swarm_client.resources.stack_variables import list_variables
from swarm_client.rules.preview_names import name_set

from .stack import Stack


def check_name(session: Session, stack: Stack, *, may_be_absent: bool = False) -> None:
    """Raise ClientError if the cluster has no service, deployment or variable of the stack that `-p` names.

    It only warns where a right name may have left no trace: the files gave it, or the verb creates or erases such
    traces (`may_be_absent`).
    """
    if stack.manager.uses_key:  # its grant has the name
        return
    client = stack.client
    if history.read_history(client, stack.name) or stack.listed(runs=True) or list_variables(client, stack.name):
        return
    if any(name_set(it["Project"]) == stack.name for it in list_setups(client)):
        return
    cause, remedy = f"there is no {stack}", "check the name with `swarm ls`"
    if may_be_absent or not session.options.project_name:
        session.output.warn([f"{cause}; {remedy}"])
    else:
        raise ClientError(cause, remedy=remedy)
