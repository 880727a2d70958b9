"""`swarm host reboot`."""

from __future__ import annotations

import argparse
import subprocess

from swarm_cli.output import Output
from swarm_client.api.errors import ClientError

from .listing import show_nodes
from .operation import CutOff, chosen, operate
from .report import Report
from .server import Server, parse

UNFINISHED = (
    "A host whose reboot has begun stays paused; `swarm host ls` shows it. Run the same command again to finish, "
    "or cancel with `swarm host activate HOST`."
)


def reboot(
    names: list[str],
    every: bool,
    if_needed: bool,
    accept: list[str] | None,
    ignore_service: list[str] | None,
    dry_run: bool,
    timeout: int | None,
    options: argparse.Namespace,
    output: Output,
) -> None:
    """Reboot hosts one at a time. Tasks without data and the floating address move first; volumes stay.

    The command stops before a reboot that would have one of these effects, unless --accept lists it:

      volume   a service pauses, because its data is on the host
      data     a service loses what it has in an anonymous volume
      service  a service has no task for a while
      router   a site's host name does not answer
      manager  the only manager is down
      quorum   too few managers are left

    The next host follows when this one and all services are back.
    """
    if every == bool(names):
        raise ClientError("name the hosts to reboot, or give --all")
    with operate(chosen(options), output, f"rebooting {', '.join(names) or 'all hosts'}") as operation:
        servers = operation.servers()
        targets = list(dict.fromkeys(_find(servers, name) for name in names)) or servers
        operation.log_in(targets)
        operation.log_in((server for server in servers if server.is_manager), may_be_down=True)
        for server in targets:
            _check_silent_login(server)
        try:
            report = operation.play(
                "reboot",
                swarm_reboot_hosts=[server.name for server in targets],
                swarm_reboot_if_needed=if_needed or None,
                swarm_reboot_accept=accept,
                swarm_reboot_ignore_services=ignore_service,
                swarm_reboot_timeout=timeout,
                swarm_drop_writes=options.drop_writes or None,
                reboot_acts=not dry_run,
            )
        except CutOff as error:
            raise ClientError(f"{error}\n{UNFINISHED}") from None
        _show_result(report, output, dry_run=dry_run)


def _find(servers: list[Server], name: str) -> Server:
    found = [server for server in servers if server.name == name] or list(filter(parse(name).means, servers))
    if len(found) != 1:
        known = ", ".join(it.name for it in servers)
        raise ClientError(f"{name} does not match exactly one host of the inventory, which has {known}")
    return found[0]


def _check_silent_login(server: Server) -> None:
    """The reboot ends the open connection, and Ansible cannot ask for a password or a passphrase."""
    fresh = ("-oControlPath=none", "-oBatchMode=yes", "-oConnectTimeout=30", "-oRemoteCommand=none", "-oRequestTTY=no")
    words = ["ssh", *fresh, "-oClearAllForwardings=yes", *server.ssh_arguments, "true"]
    done = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, encoding="utf-8", errors="replace")
    if done.returncode:
        raise ClientError(
            f"after the reboot, this command must log in to {server} without a prompt, but a test login failed: "
            f"{done.stderr.strip()}\nNo host was changed. Use a key, and load it with `ssh-add` if it has a passphrase."
        )


def _show_result(report: Report, output: Output, *, dry_run: bool) -> None:
    turns = next(facts["reboot_turns"] for facts in report.facts.values() if "reboot_turns" in facts)
    hosts = [turn["host"] for turn in turns]
    if not hosts:
        output.heading("No host needs a reboot.")
    elif dry_run:
        for host in hosts:
            output.line(f"{host}: {'; '.join(report.facts[host]['reboot_costs']) or 'no cost'}")
        output.heading("The hosts would reboot in this order. Nothing was changed.")
    else:
        show_nodes(report.nodes, output)
        output.heading(f"Rebooted: {', '.join(hosts)}.")
