"""`swarm recover`. It runs the playbook twice: for the plan, and after the user's consent."""

from __future__ import annotations

import argparse
import dataclasses
import json
from pathlib import Path

from swarm_agent.model.backup.backups import CLUSTER
from swarm_cli.output import Output
from swarm_client.api.errors import ClientError, convert_error
from swarm_client.operations.quorum_plan import FORGET, RESUME
from swarm_client.rules.hosts import check_manager_count
from swarm_client.rules.remedies import DISASTERS_PAGE
from swarm_client.transport import clusters

from . import inventory, joining
from .listing import show_nodes
from .maintenance import strike
from .operation import Operation, chosen, operate
from .recovery_text import fact, show_done, show_plan
from .report import Result
from .server import Server


def recover(
    yes: bool,
    dry_run: bool,
    abandon_volumes: bool,
    unlock_key_file: Path | None,
    options: argparse.Namespace,
    output: Output,
) -> None:
    """Recover a cluster that has lost half of its managers or more. Switch the lost hosts off first.

    The surviving manager with the newest state becomes the quorum, and the other survivors join it. The lost nodes are
    removed, and their volumes get the newest backups. It shows its plan and asks once. It refuses while the cluster has
    a quorum, except to finish a run that was interrupted.

    If no manager is left, a worker becomes a manager, with the newest state backup. That needs --password-file.
    """
    key = _read_key(unlock_key_file) if unlock_key_file else ""
    variables = {"swarm_abandon_volumes": abandon_volumes or None, **_backup_variables(options)}
    variables["swarm_allow_mix"] = options.allow_mix or None
    with operate(chosen(options), output, "recovering its quorum") as operation:
        servers = operation.servers()
        operation.log_in(servers, may_be_down=True)
        if not operation.reached:
            raise ClientError(
                f"no host answers. If all hosts are permanently lost, use `swarm restore`; see {DISASTERS_PAGE}."
            )
        unlocking = _key_inventory(operation, key) if key else []
        no_key = "" if dry_run else None  # it overrides the inventory's too
        planned = operation.play("recover", *unlocking, recover_plan_only=True, swarm_unlock_key=no_key, **variables)
        plan = fact(planned, "quorum_plan")
        if plan["lines"]:
            output.heading("Plan")
        show_plan(plan, output)
        volumes = fact(planned, "recovery_plan") if plan["action"] == RESUME else {**plan, "lines": [], "kept": {}}
        show_plan(volumes, output)
        if dry_run:
            return
        output.confirm("Recover the cluster?", yes)
        # At once, so that no command uses a lost manager that returns while this one is interrupted.
        _remember(operation, servers, plan["host"])
        if plan["action"] != FORGET:
            agreed = {**plan, "lines": [], "kept": {}}  # Ansible would read a host's error text as a template
            report = operation.play("recover", quorum_agreed=agreed, recover_agreed=volumes, **variables)
            plan = fact(report, "quorum_plan")
            show_nodes(report.nodes, output)
            show_done(fact(report, "recovery_done"), output)
            output.warn(filter(None, [check_manager_count(sum(it["role"] == "manager" for it in report.nodes))]))
            if sum(it["role"] == "manager" for it in report.nodes) == 1:
                output.warn(["one manager is left. If it is lost too, only a state backup can bring the cluster back"])
            plan["lost_hosts"] = _still_lost(plan, servers, report.nodes)
        _list_as_manager(operation, next(server for server in servers if server.name == plan["host"]))
        for name in plan["lost_hosts"]:
            strike(operation, name)
            output.line(f"{name} is removed from the inventory.")
        if plan["kept"]:
            output.heading("The cluster has a quorum, but some volumes are not recovered yet.")
            show_done({"lines": plan["kept"].values()}, output)
        else:
            output.heading("The cluster has a quorum. Add new managers with: swarm host add --manager SERVER...")


def _backup_variables(options: argparse.Namespace) -> Result:
    """The playbook reads the files several times, so a pipe will not do."""
    if not options.password_file:
        if options.repository or options.keys_file:
            raise ClientError("--repository and --keys-file need --password-file")
        return {}
    files = {"swarm_backup_key_file": options.password_file, "swarm_backup_access_file": options.keys_file}
    for path in filter(None, files.values()):
        if not path.is_file():
            raise ClientError(f"{path} is not a file")
    paths = {name: str(path.absolute()) for name, path in files.items() if path}
    return {"swarm_backup_repository": options.repository or CLUSTER, **paths}


def _list_as_manager(operation: Operation, server: Server) -> None:
    """Otherwise the next `swarm init` would demote it."""
    if server.is_manager:
        return
    joining.grant_access(operation, [dataclasses.replace(server, is_manager=True)])
    with operation.explain_failed_edit(f"Move {server.name} to the group managers, and run the same command again."):
        text = inventory.moved(operation.text(), server.name, "workers", "managers")
    clusters.write_file(operation.cluster.inventory, text)
    operation.output.line(f"{server.name} is now among the managers of the inventory.")


def _read_key(path: Path) -> str:
    with convert_error(OSError, f"cannot read {path}"):
        key = path.read_text(encoding="utf-8", errors="replace").strip()
    if not key.startswith("SWMKEY-1-"):
        raise ClientError(f"{path} has no unlock key; an unlock key starts with SWMKEY-1-")
    return key


def _key_inventory(operation: Operation, key: str) -> list[Path]:
    """A private file, because Ansible gets extra variables on its command line."""
    path = operation.folder / "unlock.json"
    hosts = {name: {"swarm_unlock_key": key} for name in operation.reached}
    clusters.write_file(path, json.dumps({"all": {"hosts": hosts}}))
    return [path]


def _remember(operation: Operation, servers: list[Server], acting: str) -> None:
    """The acting manager comes first, also if the inventory lists it as a worker."""
    kept = [it for it in servers if it.name == acting or (it.is_manager and it.name in operation.reached)]
    kept.sort(key=lambda server: server.name != acting)
    clusters.store_managers(operation.cluster, (f"ssh://{server}" for server in kept))


def _still_lost(plan: Result, servers: list[Server], nodes: list[Result]) -> list[str]:
    """A host may have come back before its node was removed."""
    present = {text for node in nodes for text in (node["hostname"], node["address"])}
    return [it.name for it in servers if it.name in plan["lost_hosts"] and present.isdisjoint((it.name, it.address))]
