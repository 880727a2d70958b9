"""`swarm scale`: other numbers of replicas, until the next deployment."""

from __future__ import annotations

import argparse

from swarm_cli.arguments import Commands, add_allow, add_timeout, add_verb
from swarm_cli.session import Session
from swarm_client.api.errors import ClientError

from .changing import CONTINUES, replanning
from .scaling import Scaling


def add_commands(commands: Commands) -> None:
    parser = add_verb(commands, "scale", scale, "set the replicas of services")
    parser.add_argument(
        "counts",
        metavar="SERVICE=N",
        nargs="+",
        type=_count,
        help="a service's name in the compose file, and its number of replicas",
    )
    add_timeout(parser)
    add_allow(parser, drop_writes="writes")
    parser.set_defaults(interrupted=CONTINUES)


def _count(text: str) -> tuple[str, int]:
    name, _sign, number = text.partition("=")
    if not name or not number.isdecimal():
        raise argparse.ArgumentTypeError(f"{text!r} is not a service and a number, such as web=3")
    return name, int(number)


@replanning
def scale(session: Session, counts: list[tuple[str, int]]) -> None:
    """Set the replicas of services, and wait until they run.

    A rollback or the next deployment resets the number. To keep it, set deploy.replicas in the compose file.
    """
    scaling = Scaling(session)
    wanted = {scaling.named([name])[0]: count for name, count in counts}
    if len(wanted) < len(counts):
        raise ClientError("a service is named twice; give only one number for each service")
    scaling.run("Scaling", wanted)
