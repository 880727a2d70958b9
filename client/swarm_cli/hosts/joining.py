"""`swarm init` and `swarm host add`.

A server enters the inventory once the login works, and before anything changes on it. So a mistyped address leaves no
trace, and after any later failure the same command finds its servers there and goes on.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import re
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from swarm_cli.output import Output
from swarm_client.api.errors import ClientError, convert_error
from swarm_client.rules import router_vrrp
from swarm_client.rules.remedies import FORCED_LEAVE
from swarm_client.transport import clusters
from swarm_client.transport.clusters import Cluster

from . import inventory, remembered, routers
from .listing import show_nodes
from .logins import Login
from .operation import Operation, chosen, operate
from .server import Server, inventory_name, parse

DEFAULT_NAME = "default"


def init(
    addresses: list[str],
    managers: int | None,
    no_router: bool,
    router_address: str | None,
    encryption: str | None,
    no_backups: bool,
    inventory_only: bool,
    options: argparse.Namespace,
    output: Output,
) -> None:
    """Install Docker Engine and the agent on servers, form a cluster, and remember it.

    The first three servers become managers. With fewer than three servers, only the first becomes a manager.
    All servers serve HTTP and HTTPS.
    A new cluster backs up its volumes and its state. The two passwords are saved in your home folder.
    --cluster names the new cluster. Without servers, the command applies your changes to the inventory.
    """
    typed = read_servers(addresses, managers)
    cluster = _cluster_to_set_up(options, bool(typed))
    if not typed and (not cluster.inventory.exists() or managers or no_router or inventory_only):
        raise ClientError("name the servers, as in: swarm init root@192.0.2.11 root@192.0.2.12 root@192.0.2.13")
    if inventory_only and (encryption or no_backups):
        option = "--encryption" if encryption else "--no-backups"
        raise ClientError(f"the inventory does not store {option}; pass that option to the next `swarm init`")
    # Only this run gets the choices. In the inventory, they would undo a later `swarm encryption on` or `backup on`.
    backups = {"state": "absent"} if no_backups else None
    encrypts = encryption == "on" if encryption else None
    if router_address is not None:
        check_router_address(router_address, no_router, cluster)
    with operate(cluster, output, "setting up the hosts") as operation:
        servers = prepare_inventory(operation, typed, options)
        if inventory_only:
            output.line(f"Edit {cluster.inventory}, then run: swarm init --cluster {cluster.name}")
            return
        operation.log_in(servers)
        operation.refuse_downgrade(servers)
        nodes = operation.play("site", swarm_cluster_encryption=encrypts, swarm_default_backups=backups).nodes
        grant_access(operation, servers)
        operation.remember(servers)
        show_nodes(nodes, output)
        operation.warn_of_unlisted(nodes)
        problems = ask_routers(operation, servers)
    if problems:
        output.heading(f"The cluster {cluster.name} runs, but visitors may not reach its sites.")
    else:
        output.heading(f"The cluster {cluster.name} is ready. Run `swarm deploy` in the folder of a compose file.")
    output.line(f"Its inventory is {cluster.inventory}")
    if not cluster.managers:
        remembered.use(cluster.name, output)
    if problems and not cluster.managers:  # an older cluster may admit only a load balancer, and scripts rely on it
        advice = (
            "Then run the same command again. If only a load balancer needs to reach the routers, nothing is wrong."
        )
        raise ClientError("\n".join([*problems, advice]))
    output.warn(problems)


def add(addresses: list[str], as_manager: bool, options: argparse.Namespace, output: Output) -> None:
    """Install Docker Engine and the agent on servers, and add them to the cluster and its inventory.

    It also works while other hosts are down. Running tasks stay where they are.
    """
    typed = [replace(parse(text), is_manager=as_manager) for text in addresses]
    with operate(chosen(options), output, f"adding {', '.join(map(str, typed))}") as operation:
        own = dict.fromkeys(inventory.FIREWALL_VARIABLES, False) if options.no_firewall else {}
        servers, added = enter(operation, operation.text(), typed, own)
        if options.no_firewall:
            refuse_opening(operation, added)
        operation.log_in(servers, may_be_down=True)
        operation.refuse_downgrade(servers)
        nodes = operation.play("add_nodes", add_unfinished=[server.name for server in added]).nodes
        joined = {node["hostname"] for node in nodes if node["state"] != "down"}
        if missing := [server.name for server in added if operation.reached[server.name].hostname not in joined]:
            raise ClientError(f"{', '.join(missing)} did not join; see `swarm status`, and run the same command again")
        grant_access(operation, added)
        operation.remember(servers)
        show_nodes(nodes, output)
        output.warn(ask_routers(operation, added))


def read_servers(addresses: list[str], managers: int | None) -> list[Server]:
    """Return the servers of a new cluster, with their roles."""
    if addresses and managers and managers > len(addresses):
        raise ClientError(f"--managers {managers} needs at least {managers} servers")
    count = managers or (3 if len(addresses) >= 3 else 1)
    return [replace(parse(text), is_manager=index < count) for index, text in enumerate(addresses)]


def prepare_inventory(operation: Operation, typed: list[Server], options: argparse.Namespace) -> list[Server]:
    """Write a new cluster's inventory, or check that of an earlier run against the options. Returns its hosts."""
    if operation.cluster.inventory.exists():
        servers = same_servers(operation, typed, bool(options.managers), options.no_router)
        if options.no_firewall:
            refuse_opening(operation, servers)
    else:
        name, has_routers = operation.cluster.name, not options.no_router
        text = inventory.new(name, has_routers, options.router_address, not options.no_firewall)
        servers, _named = enter(operation, text, typed)
    return servers


def ask_routers(operation: Operation, servers: list[Server]) -> list[str]:
    """Return which routers this machine does not reach."""
    with operation.pulse.during("Ask the routers from this machine"):
        answers = routers.ask(servers)
    operation.output.warn(answers.notes)
    return answers.problems


def refuse_opening(operation: Operation, servers: list[Server]) -> None:
    """--no-firewall changes no entry that the inventory already has."""
    facts = operation.play("describe").facts
    if names := [server.name for server in servers if facts[server.name]["described"]["firewall"]]:
        raise ClientError(
            f"the inventory already has {', '.join(names)}, so --no-firewall has no effect. Set "
            f"{' and '.join(inventory.FIREWALL_VARIABLES)} to false in {operation.cluster.inventory}."
        )


def _cluster_to_set_up(options: argparse.Namespace, has_servers: bool) -> Cluster:
    if options.host or options.context:
        raise ClientError("`swarm init` takes servers as arguments, and a name with --cluster; not --host or --context")
    name = options.cluster or os.environ.get("SWARM_CLUSTER") or clusters.read_current_name() or DEFAULT_NAME
    cluster = clusters.load_cluster(name)
    return chosen(options) if cluster.managers and not has_servers else cluster


def check_router_address(address: str, no_router: bool, cluster: Cluster) -> None:
    """Raises ClientError if --router-address is wrong, or would have no effect."""
    with convert_error(ValueError, "--router-address"):
        router_vrrp.parse_address(address)
    if no_router:
        raise ClientError("--router-address needs routers; leave out --no-router")
    setting = rf"(?m)^ *swarm_router_address: *[\"']?{re.escape(address)}\b"
    has_setting = cluster.inventory.is_file() and re.search(setting, cluster.inventory.read_text())
    if cluster.inventory.exists() and not has_setting:
        raise ClientError(
            f"the cluster {cluster.name} has an inventory. Set `swarm_router_address: {address}` in "
            f"{cluster.inventory}, then run: swarm init --cluster {cluster.name}"
        )


def same_servers(operation: Operation, typed: list[Server], with_roles: bool, no_router: bool) -> list[Server]:
    """Return the inventory's hosts. Raises ClientError if the command line asks for something else."""
    name = operation.cluster.name
    servers, asked, _draft = describe(operation, typed)
    found = [known_as(server, servers) for server in asked]
    if typed and set(found) != set(servers):
        raise ClientError(
            f"the cluster {name} already has other servers: {', '.join(map(str, servers))}\n"
            "To add some, use `swarm host add`. For a second cluster, add --cluster NAME.\n"
            f"To start over, run `swarm cluster forget {name}`."
        )
    advice = f"in {operation.cluster.inventory}, then run: swarm init --cluster {name}"
    if with_roles and [server and server.group for server in found] != [server.group for server in typed]:
        raise ClientError(f"the inventory has other managers. Move hosts between the groups {advice}")
    if no_router and not operation.cluster.managers:  # the first run has failed, so no site depends on a router
        with contextlib.suppress(ValueError):
            clusters.write_file(operation.cluster.inventory, inventory.without_routers(operation.text()))
            servers = operation.servers()
    if no_router and any(server.is_router for server in servers):
        raise ClientError(f"the inventory has routers. Set swarm_router to false {advice}")
    return servers


def describe(operation: Operation, typed: list[Server]) -> tuple[list[Server], list[Server], Path]:
    """Return the inventory's hosts, the typed ones with the variables of their groups, and an inventory of those."""
    drafts = {f"new-server-{number}": server for number, server in enumerate(typed, 1)}
    groups = {
        group: {"hosts": {name: server.variables() for name, server in drafts.items() if server.group == group}}
        for group in ("managers", "workers")
    }
    draft = operation.folder / "new.json"
    draft.write_text(json.dumps(groups))
    servers = {server.name: server for server in operation.servers(draft)}
    asked = [servers.pop(name) for name in drafts]
    return list(servers.values()), asked, draft


def known_as(asked: Server, servers: list[Server]) -> Server | None:
    """The host of the inventory that a typed server stands for."""
    return next(filter(asked.means, servers), None)


def enter(
    operation: Operation, text: str, typed: list[Server], own: Mapping[str, bool] | None = None
) -> tuple[list[Server], list[Server]]:
    """Log in to the typed servers and write the new ones into the inventory, each with the variables `own`.

    Returns all hosts, and the typed ones.
    """
    servers, asked, draft = describe(operation, typed)
    new = {server: given for server, given in zip(asked, typed, strict=True) if not known_as(server, servers)}
    named = []
    for server in asked:
        if known := known_as(server, servers):
            if known.group != server.group:
                raise ClientError(
                    f"{known.name} is already one of the {known.group}. To change its role, move it to the other "
                    f"group in {operation.cluster.inventory}, and run `swarm init`."
                )
            named.append(known)
    operation.log_in([*named, *new])
    refuse_members(operation, list(new), draft)
    for server, given in new.items():
        login = operation.reached.pop(server.name)
        name = inventory_name(login.hostname)
        if twin := next((other for other in servers if other.name == name), None):
            raise ClientError(
                f"{server} has the same hostname as {twin}: {login.hostname}. Give each server a unique hostname with "
                "`hostnamectl set-hostname NAME`. To replace a dead host, use `swarm host replace`."
            )
        variables = {**entry_of(given, server, login), **(own or {})}
        advice = f"Add {server} to the group {server.group} yourself, and run the same command again."
        with operation.explain_failed_edit(advice):
            text = inventory.with_host(text, server.group, name, variables)
        operation.reached[name] = login
        servers.append(replace(server, name=name, user=str(variables.get("ansible_user", server.user))))
        named.append(servers[-1])
    if new:
        clusters.write_file(operation.cluster.inventory, text)
    return servers, named


def entry_of(given: Server, server: Server, login: Login) -> dict[str, str | int]:
    """The variables of a server in the inventory. `given` is as it was typed, and `server` has its group's defaults."""
    # Ansible does without sudo only if it knows that the user is root.
    user = "root" if login.user == "root" else given.user
    # A server with several addresses needs to know which one a name or a NAT address stands for.
    hint = {"swarm_cluster_ssh_address": login.address} if login.address not in ("", server.address) else {}
    return {**replace(given, user=user).variables(), **hint}


def refuse_members(operation: Operation, new: list[Server], draft: Path) -> None:
    """A new inventory would replace the roles and settings of a running cluster with the defaults."""
    if installed := [server for server in new if operation.reached[server.name].agent_socket]:
        facts = operation.play("membership", draft, chosen_hosts=[server.name for server in installed]).facts
        if members := [str(server) for server in installed if facts[server.name]["is_member"]]:
            raise ClientError(
                f"these servers are already in a cluster, so nothing was changed: {', '.join(members)}\n"
                "To work with that cluster, use `swarm cluster add NAME INVENTORY` or --host ssh://MANAGER.\n"
                f"To take a server out of it, run there: {FORCED_LEAVE}"
            )


def grant_access(operation: Operation, servers: list[Server]) -> None:
    """The other verbs let ssh forward the agent's socket, without sudo. So the user joins the socket's group."""
    logins = {server.name: operation.reached[server.name] for server in servers if server.is_manager}
    if users := {name: login.user for name, login in logins.items() if login.user != "root"}:
        operation.play("access", access_users=users)
