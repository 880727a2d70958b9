"""Parses the command line of `swarm`, and turns errors into messages and exit codes."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence

from ansible_collections.swarm.cluster.plugins.module_utils.client import ClientError

from .deploy import deploy
from .output import Output

FAILED, INTERRUPTED = 1, 130


def _seconds(text: str) -> int:
    if not text.isdecimal() or not int(text):
        raise argparse.ArgumentTypeError(f"{text!r} is not a number of seconds above 0")
    return int(text)


def parser() -> argparse.ArgumentParser:
    """Return the parser of the command line."""
    top = argparse.ArgumentParser(prog="swarm", description="Works with a cluster from your own machine.")
    commands = top.add_subparsers(dest="command", required=True, metavar="COMMAND")
    summary = "build and deploy a Compose project"
    one = commands.add_parser("deploy", help=summary, description=f"{summary.capitalize()}, and wait until it runs.")

    project = one.add_argument_group("the project")
    project.add_argument("-f", "--file", action="append", default=[], help="compose file; repeat it for overrides")
    project.add_argument("-p", "--project-name", default="", metavar="NAME", help="name of the stack")
    project.add_argument("--project-directory", metavar="PATH", help="where relative paths start")
    project.add_argument("--env-file", action="append", default=[], metavar="FILE", help="variables, instead of .env")
    project.add_argument("--profile", action="append", default=[], metavar="NAME", help="profile to activate")

    cluster = one.add_argument_group("the cluster (default: DOCKER_HOST, or the current Docker context)")
    target = cluster.add_mutually_exclusive_group()
    target.add_argument("-H", "--host", metavar="URL", help="a manager, such as ssh://root@192.0.2.11")
    target.add_argument("-c", "--context", metavar="NAME", help="a Docker context")

    run = one.add_argument_group("the deployment")
    run.add_argument("--dry-run", action="store_true", help="print the plan and change nothing")
    run.add_argument("--build", action="store_true", help="build images even if their files have not changed")
    run.add_argument("--pull", action="store_true", help="use the newest build of each tag, also for base images")
    run.add_argument("--prune", "--remove-orphans", action="store_true", help="remove services that the files lack")
    run.add_argument("--no-registry-auth", action="store_true", help="do not give your Docker logins to the cluster")
    run.add_argument("--timeout", type=_seconds, default=300, metavar="SECONDS", help="wait this long (default: 300)")
    return top


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command and return its exit code."""
    options = parser().parse_args(arguments)
    output = Output(sys.stdout, sys.stderr)
    try:
        deploy(options, output)
    except (ClientError, ValueError) as error:
        output.error(str(error))
        return FAILED
    except KeyboardInterrupt:
        output.error("interrupted. Updates that have begun go on; run the command again to finish the deployment.")
        return INTERRUPTED
    except BrokenPipeError:
        return FAILED
    return 0
