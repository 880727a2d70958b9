"""`swarm docker`: the docker CLI, pointed at the cluster that `swarm` chooses."""

from __future__ import annotations

import argparse
import signal
import subprocess

from swarm_client.api.cli_version import pin_api_version
from swarm_client.api.errors import ClientError
from swarm_client.project.builder import strip_endpoint_variables
from swarm_client.transport.manager import Manager

from .arguments import Commands, add_verb
from .session import Session

_OF_ONE_HOST = (["swarm", "init"], ["swarm", "join"], ["swarm", "leave"], ["swarm", "unlock"])


def add_commands(commands: Commands) -> None:
    parser = add_verb(commands, "docker", docker, "run the docker CLI against the cluster")
    parser.add_argument("words", metavar="COMMAND", nargs=argparse.REMAINDER, help="what you would type after docker")


def docker(session: Session, words: list[str]) -> int:
    """Run this machine's docker CLI against a manager, and exit with its code. It needs no Docker context.

    swarm docker service ls
    swarm --cluster prod docker node inspect host2

    Commands about containers, images and volumes reach that manager's engine.
    """
    if not words or words[0].startswith("-"):
        raise ClientError("name a command of the docker CLI first", remedy="try `swarm docker service ls`")
    if words[:2] in _OF_ONE_HOST and len(session.manager.target.endpoints) > 1:
        raise ClientError(
            f"`docker {' '.join(words[:2])}` acts on one host, but could be sent to any of the managers",
            remedy="run the command on the host that you mean, with --context swarm",
        )
    session.output.aside(f"On {session.manager}")
    return run_docker(session.manager, words)


def run_docker(manager: Manager, words: list[str]) -> int:
    """Return the CLI's exit code. It has the terminal, so it decides what Ctrl-C means. Raises ClientError."""
    environment = strip_endpoint_variables() | pin_api_version(manager.client)
    try:
        process = subprocess.Popen(["docker", *manager.list_docker_options(), *words], env=environment)
    except FileNotFoundError:
        raise ClientError("this command needs the docker CLI on this machine", remedy="install it") from None
    while True:
        try:
            code = process.wait()
            return code if code >= 0 else 128 - code
        except KeyboardInterrupt as interruption:
            for number in interruption.args:  # SIGTERM and SIGHUP may have reached only this process
                process.send_signal(signal.Signals(number))
