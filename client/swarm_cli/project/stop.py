"""`swarm stop`: ends the tasks of a project, and keeps its services."""

from __future__ import annotations

from swarm_cli.arguments import Commands, add_allow, add_services, add_timeout, add_verb
from swarm_cli.output import Output
from swarm_cli.session import Session
from swarm_client.api.errors import ClientError
from swarm_client.api.parts import labels_of
from swarm_client.deploy.desired import RUN_STACK
from swarm_client.deploy.scaling import list_active_services, read_replicas

from .changing import CONTINUES, replanning
from .scaling import Scaling


def add_commands(commands: Commands) -> None:
    parser = add_verb(commands, "stop", stop, "stop the tasks of the project's services")
    add_services(parser)
    add_timeout(parser)
    add_allow(parser, drop_writes="writes")
    parser.set_defaults(interrupted=CONTINUES)


@replanning
def stop(session: Session, output: Output, services: list[str]) -> None:
    """Scale services to 0, in reverse dependency order, and wait until their tasks have ended.

    The containers and volumes stay. `swarm start` or the next deployment starts them again.
    """
    scaling = Scaling(session)
    state = scaling.state
    named, running = scaling.named(services), list_active_services(state)
    chosen = [short for short in named or running if short in running]
    for short in (it for it in named if it not in running):  # with 0 replicas, the next deployment would run it again
        output.line(f"{short} has ended, and stays as it is")
    unable = [short for short in chosen if read_replicas(state.find_spec(short)) is None]
    if unable and not services and (able := [short for short in chosen if short not in unable]):
        raise ClientError(
            "global services and jobs cannot be stopped, so nothing was changed. "
            f"To leave {', '.join(unable)} running, "
            f"use `swarm stop {' '.join(able)}`. Or first use `swarm down {' '.join(unable)}`."
        )
    scaling.run("Stopping", dict.fromkeys(chosen, 0))
    runs = [scaling.stack.short(it) for it in state.all_services if labels_of(it).get(RUN_STACK) == state.stack]
    output.warn(f"{name}, a command of `swarm run`, is still running; `swarm down {name}` stops it" for name in runs)
