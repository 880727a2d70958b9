"""`swarm restart`: new tasks with the deployed settings."""

from __future__ import annotations

from swarm_cli.arguments import Commands, add_allow, add_needless, add_services, add_timeout, add_verb
from swarm_cli.output import Output
from swarm_cli.session import Session
from swarm_client.api.errors import ClientError
from swarm_client.deploy.deployed import plan_restart
from swarm_client.resources.jobs import is_scheduled

from .changing import CONTINUES, Changing, replanning
from .stack import Stack


def add_commands(commands: Commands) -> None:
    parser = add_verb(commands, "restart", restart, "replace the tasks of the project's services")
    add_services(parser)
    add_timeout(parser)
    add_allow(parser, drop_writes="writes")
    add_needless(parser, "--no-deps")
    parser.set_defaults(interrupted=CONTINUES)


@replanning
def restart(session: Session, output: Output, services: list[str]) -> None:
    """Replace tasks as an update does, and wait for the new ones. A job runs again only if you name it.

    It does not read changed files; `swarm deploy` does. Only `swarm job run` waits for a job that has a trigger.
    """
    stack = Stack(session)
    changing = Changing(session, stack)
    names = [it["Spec"]["Name"] for it in stack.services(services)]
    plan = plan_restart(changing.state, names if services else [])
    if not plan.changes:
        raise ClientError(f"{stack} has only jobs; name the jobs that should run again")
    chosen = [changing.state.services[change.name] for change in plan.services.values()]
    stopped = stack.stopped(chosen)
    if stopped and (services or all(stack.stopped([it]) for it in chosen)):
        raise ClientError(f"a restart does not start stopped services, and {stopped[0]}")
    output.warn(stopped)
    changing.settle(plan)
    output.heading(f"Restarting {', '.join(plan.needs)} of {stack}")
    changing.apply(plan)
    for job in (stack.short(it) for it in chosen if is_scheduled(it)):
        output.line(f"A run of {job} has started; `swarm job ls {job}` shows its result. `swarm job run` would wait.")
