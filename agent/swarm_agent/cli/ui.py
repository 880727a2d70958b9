"""`swarmctl ui`: show the cluster on a web page.

    swarmctl ui                             print a URL for your browser; Ctrl-C stops the server
    swarmctl ui --view                      serve a read-only page
    swarmctl ui --listen :8443              serve other users too, with TLS and a token for each user
    swarmctl ui token create --role view anna      print a new token; ls and rm manage them

From your own computer: ssh -t -L 7080:127.0.0.1:7080 HOST sudo swarmctl ui
"""

from __future__ import annotations

import argparse
import asyncio
import hashlib
import secrets
import time
from functools import partial
from pathlib import Path
from urllib.parse import quote

from rich.console import Console
from rich.table import Table

from swarm_agent.model.extensions import read_duration
from swarm_agent.model.times import rfc3339

from .client import Agent, CommandError

HELP = "show the cluster on a web page"
PORT = 7080
TOKENS = "/swarm-agent/v1/page-tokens"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the server options and the `token` subcommands."""
    parser.add_argument("--port", type=int, default=PORT, help="port on 127.0.0.1; 0: any (default: %(default)s)")
    parser.add_argument("--view", action="store_true", help="the page can only read")
    parser.add_argument("--listen", metavar="[ADDRESS]:PORT", help="serve others too; they sign in with tokens")
    parser.add_argument("--cert", type=Path, metavar="FILE", help="with --listen: certificate chain (PEM)")
    parser.add_argument("--key", type=Path, metavar="FILE", help="with --listen: its key (PEM)")
    parts = parser.add_subparsers(dest="part", metavar="token")
    token = parts.add_parser("token", help="manage the tokens that sign users in")
    actions = token.add_subparsers(dest="action", required=True, metavar="create|ls|rm")
    create = actions.add_parser("create", help="make a token and print it, this once")
    create.add_argument("name", metavar="NAME", help="who uses it; appears in the audit log")
    create.add_argument("--role", choices=("view", "operate"), default="view", help="default: %(default)s")
    create.add_argument("--expires", default="90d", help="as 12h, 30d, or off (default: %(default)s)")
    actions.add_parser("ls", help="list tokens")
    actions.add_parser("rm", help="revoke a token").add_argument("name", metavar="NAME")


def run(agent: Agent, arguments: argparse.Namespace, console: Console) -> None:
    """Serve the page until Ctrl-C, or manage tokens. Raises CommandError."""
    if arguments.part == "token":
        manage(agent, arguments, console)
        return
    certificate = (arguments.cert, arguments.key)
    if any(certificate) and not (all(certificate) and arguments.listen):
        raise CommandError("use --cert, --key and --listen together")
    swarm = agent.json("/info")["Swarm"]
    if not swarm.get("ControlAvailable") and not arguments.listen:  # with --listen, serve anyway: it may be promoted
        managers = [peer["Addr"].rpartition(":")[0].strip("[]") for peer in swarm.get("RemoteManagers") or []]
        raise CommandError(worker_error(managers) if managers else "this host is in no cluster")
    from swarm_agent.gateway import run as gateway  # imports a web server, which no other command needs

    say = partial(console.print, soft_wrap=True)

    try:
        if arguments.listen:
            files = certificate if arguments.cert else None
            asyncio.run(gateway.serve_all(agent.path, arguments.listen, files, say=say))
        else:
            asyncio.run(gateway.serve_one_person(agent.path, arguments.port, view=arguments.view, say=say))
    except (OSError, ValueError) as error:
        where = arguments.listen or f"127.0.0.1:{arguments.port}"
        raise CommandError(f"cannot serve the page at {where}: {error}") from None


def worker_error(managers: list[str]) -> str:
    """The error message for a worker. Workers may not read the cluster's state, so the user needs SSH to a manager."""
    tunnel = f"ssh -t -L {PORT}:127.0.0.1:{PORT} {managers[0]} sudo swarmctl ui"
    others = f"\nOther managers: {', '.join(managers[1:])}" if managers[1:] else ""
    return f"only managers can show the cluster. Run this on your own computer:\n{tunnel}{others}"


def manage(agent: Agent, arguments: argparse.Namespace, console: Console) -> None:
    """Create, list or revoke tokens. Only a token's hash leaves this command. Raises CommandError."""
    if arguments.action == "rm":
        agent.call("DELETE", f"{TOKENS}/{quote(arguments.name, safe='')}")
    elif arguments.action == "ls":
        table = Table("name", "role", "created", "expires", box=None, pad_edge=False)
        for token in agent.json(TOKENS):
            table.add_row(token["Name"], token["Role"], token["CreatedAt"][:10], token.get("ExpiresAt", "never")[:10])
        console.print(table)
    else:
        try:
            life = read_duration(arguments.expires)
        except ValueError as error:
            raise CommandError(f"--expires: {error}") from None
        text = secrets.token_urlsafe(24)
        token = {
            "Name": arguments.name,
            "Role": arguments.role,
            "Hash": hashlib.sha256(text.encode()).hexdigest(),
            "ExpiresAt": rfc3339(time.time_ns() + life) if life else "",
        }
        agent.json(TOKENS, token)
        console.print(text)
