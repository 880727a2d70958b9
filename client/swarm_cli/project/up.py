"""`swarm up`: Compose's name for `swarm deploy`, with the flags that its users type."""

from __future__ import annotations

import argparse

from swarm_cli.arguments import Commands, add_needless, add_verb, positive
from swarm_cli.session import Session
from swarm_client.api.errors import ClientError

from . import deploy

_WATCH = "a deployment leaves the tasks running; `swarm logs -f` follows them, and `swarm run` waits for a command"
_ADVICE = {
    "--force-recreate": "deploy without this option, and then replace the tasks with `swarm restart`",
    "--always-recreate-deps": "deploy without this option, and then replace the tasks with `swarm restart`",
    "--no-recreate": "`swarm start` starts stopped services and changes nothing else",
    "--no-start": "give the service `scale: 0` in the compose file",
    "--scale": "write deploy.replicas in the compose file, or use `swarm scale SERVICE=N` afterwards",
    "--renew-anon-volumes": "a deployment deletes no data; `swarm volume rm` does",
    "--watch": "deploy again after a change",
    **dict.fromkeys(("--abort-on-container-exit", "--attach", "--exit-code-from"), _WATCH),
}


def add_commands(commands: Commands) -> None:
    parser = add_verb(commands, "up", up, "the same as deploy")
    deploy.add_arguments(parser)
    add_needless(parser, "-d", "--detach", "--wait")
    parser.add_argument("--wait-timeout", dest="timeout", type=positive, help=argparse.SUPPRESS)
    for flag in _ADVICE:
        parser.add_argument(flag, dest=flag, nargs="?", const=True, help=argparse.SUPPRESS)


def up(session: Session, options: argparse.Namespace) -> None:
    """Do what `swarm deploy` does. Like `docker compose up --wait`, it returns when the project runs."""
    for flag in (it for it in _ADVICE if vars(options)[it] is not None):
        raise ClientError(f"`swarm up` has no {flag}", remedy=_ADVICE[flag])
    if options.pull and options.services[:1] in (["always"], ["missing"], ["never"]):
        raise ClientError("--pull takes no value", remedy="write only --pull for the newest images, or leave it out")
    deploy.deploy(session, options, session.output)
