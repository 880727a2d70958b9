"""`swarm restart`: new tasks with the deployed settings, in the same containers or in fresh ones."""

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
    parser = add_verb(commands, "restart", restart, "restart the project's services")
    add_services(parser)
    parser.add_argument(
        "--fresh",
        action="store_true",
        help="replace the containers as an update does, often without downtime, and drop their files outside of mounts",
    )
    add_timeout(parser)
    add_allow(parser, drop_writes="writes")
    add_needless(parser, "--no-deps")
    parser.set_defaults(interrupted=CONTINUES)


@replanning
def restart(session: Session, output: Output, services: list[str], fresh: bool) -> None:
    """Stop each container and start it again, one replica after the other. A job runs again only if you name it.

    A container keeps its files, so a service with one replica is down meanwhile.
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
    changing.settle(plan, keeps_containers=not fresh)
    output.heading(f"Restarting {', '.join(plan.needs)} of {stack}")
    changing.apply(plan, keeps_containers=not fresh)
    for job in (stack.short(it) for it in chosen if is_scheduled(it)):
        output.line(f"A run of {job} has started; `swarm job ls {job}` shows its result. `swarm job run` would wait.")
