"""`swarm start`: undoes `swarm stop`."""

from __future__ import annotations

from swarm_cli.arguments import Commands, add_allow_mix, add_services, add_timeout, add_verb
from swarm_cli.output import Output
from swarm_cli.session import Session
from swarm_client.api.errors import ClientError
from swarm_client.deploy.scaling import choose_start_counts

from .changing import CONTINUES, replanning
from .scaling import Scaling


def add_commands(commands: Commands) -> None:
    parser = add_verb(commands, "start", start, "start the project's stopped services")
    add_services(parser)
    add_timeout(parser)
    add_allow_mix(parser, "start even if only some of the volumes that are backed up together were restored")
    parser.set_defaults(interrupted=CONTINUES)


@replanning
def start(session: Session, output: Output, services: list[str], allow_mix: bool = False) -> None:
    """Start stopped services and their dependencies with the last deployed number of replicas. Wait until they run.

    It does not read changed files; `swarm deploy` does.
    """
    scaling = Scaling(session)
    named = scaling.named(services)
    counts = choose_start_counts(scaling.state, named, scaling.deployed)
    for short in (it for it in named if it not in counts):
        raise ClientError(f"{short} is global or a job, so it is never stopped; `swarm restart {short}` runs it again")
    unknown = sorted(short for short, count in counts.items() if not count)
    advice = [
        f"the last deployment has no replicas of {short}; if the project still has this service, "
        f"use `swarm scale {short}=1`"
        for short in unknown
    ]
    if unknown and (named or not scaling.deployed):
        raise ClientError("\n".join([*advice, "nothing was changed"]))
    scaling.run("Starting", {short: count for short, count in counts.items() if count}, allow_mix=allow_mix)
    output.diff(advice)
