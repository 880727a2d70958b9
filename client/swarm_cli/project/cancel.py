"""`swarm cancel`: takes back the release that is changing a project."""

from __future__ import annotations

from swarm_cli.arguments import Commands, add_verb
from swarm_cli.output import Output
from swarm_cli.session import Session
from swarm_client.api.errors import ClientError
from swarm_client.api.levels import require_release
from swarm_client.deploy.rollout.following import DEPLOY, describe_release
from swarm_client.deploy.rollout.running_jobs import describe_running_jobs
from swarm_client.resources import releases
from swarm_client.resources.history import read_history
from swarm_client.resources.origins import identify_user
from swarm_client.rules.levels import RELEASE_OBJECTS

from .changing import make_follower
from .known import check_name
from .stack import Stack


def add_commands(commands: Commands) -> None:
    parser = add_verb(commands, "cancel", cancel, "take back the release that is running")
    summary = "end the release at once, where it is, even if the stack then runs parts of two versions"
    parser.add_argument("--force", action="store_true", help=summary)
    parser.set_defaults(
        interrupted="A release that is cancelled continues to go back; repeat the command to follow it."
    )


def cancel(session: Session, output: Output, force: bool) -> None:
    """Cancel the running deployment or rollback, and wait until the stack is as it was.

    A migration that has begun ends first. The command fails if no release runs, or if the stack cannot go back wholly.
    """
    session.fails_over = True
    stack = Stack(session)
    require_release(stack.client, RELEASE_OBJECTS, "`swarm cancel`")
    if (release := releases.find_open(stack.client, stack.name)) is None:
        raise _explain_absence(session, stack)
    output.heading(f"Cancelling: {describe_release(release)}")
    ended = make_follower(session, stack).await_result(
        releases.cancel(stack.client, release, identify_user(), force=force)
    )
    lines = [*ended["Report"], *describe_running_jobs(stack.client, stack.name)]
    if ended["Result"] == releases.SUCCEEDED:
        remedy = "`swarm rollback` undoes it" if ended["Purpose"] == DEPLOY else ""
        raise ClientError("the release has succeeded before it could be cancelled", remedy=remedy)
    if not ended["IsUndone"] and not force:
        raise ClientError("\n".join(["the release has ended, but the stack is not wholly as it was", *lines]))
    output.heading(f"Stack {stack.name} is as it was" if ended["IsUndone"] else "The release has ended where it was")
    output.diff(f"  {line}" for line in lines)
    if not ended["IsUndone"]:
        output.line("`swarm rollback` restores the last good deployment, and `swarm deploy` brings the files' version.")


def _explain_absence(session: Session, stack: Stack) -> ClientError:
    entries = read_history(stack.client, stack.name)
    if not entries:
        check_name(session, stack)
    cause = f"no release of {stack.name} is running, so nothing was cancelled"
    if entries and entries[-1].kept and not entries[-1].restores:
        return ClientError(
            cause, remedy=f"deployment {entries[-1].number} has succeeded, and `swarm rollback` undoes it"
        )
    return ClientError(cause, remedy="`swarm history` shows how the last one has ended")
