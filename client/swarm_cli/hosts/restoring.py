"""`swarm restore`: brings a cluster back on empty servers, after all of its hosts were lost.

This machine needs no restic, because the first server reads the repository. Two playbooks do the work, and the question
lies between them. The restored cluster itself knows how far they have come, so a second run goes on from there.
"""

from __future__ import annotations

import argparse
import base64
import contextlib
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path

from swarm_agent.model.backup.backup_keys import read_keys
from swarm_agent.model.backup.backup_labels import read_repository
from swarm_agent.model.backup.backups import CLUSTER
from swarm_agent.model.backup.offsite import MAX_SECRET
from swarm_cli.output import Output
from swarm_client.api.errors import ClientError, convert_error
from swarm_client.resources import backup_lists
from swarm_client.rules.remedies import DISASTERS_PAGE
from swarm_client.transport import clusters
from swarm_client.transport.clusters import Cluster

from . import joining, recovery_text, remembered
from .listing import show_nodes
from .operation import Operation, operate
from .report import Result
from .server import Server

SECOND_NAME = "restored"
"""The cluster's name if this machine remembers other servers under the usual one. They may be alive."""

_ADDRESS_LINE = re.compile(r"(?m)^ *ansible_host: *[\"']?([^\s\"']+)")
_UNTOUCHED = "this run has restored nothing. The first server keeps the engine and the agent that read the repository."


def restore(
    repository: str,
    addresses: list[str],
    keys_file: str | None,
    password_file: str,
    options: argparse.Namespace,
    output: Output,
) -> None:
    """Restore a cluster on empty servers, after all of its hosts were lost.

    It installs the agent on the first server, which reads the repository. Then it shows its plan and asks. It sets the
    servers up as `swarm init` does, restores the state and the volumes, and turns the backups on again. The servers
    may be fewer than before, and have other names. Run it again after an interruption.
    """
    place = _read_place(repository)
    backup = options.snapshot and backup_lists.pin_time(options.snapshot)
    if backup and backup_lists.read_time(backup):
        output.aside(f"The state comes from its newest backup up to {backup}. Volumes get their newest backups.")
    keys, password = _read_keys(place, keys_file), _read_secret(password_file)
    typed = joining.read_servers(addresses, options.managers)
    cluster = _cluster_for(typed, options)
    if options.router_address is not None:
        joining.check_router_address(options.router_address, options.no_router, cluster)
    is_new = not cluster.inventory.exists()
    with operate(cluster, output, f"restoring from {place}") as operation, _secrets(keys, password) as variables:
        servers = joining.prepare_inventory(operation, typed, options)
        operation.log_in(servers)
        variables |= {
            "swarm_backup_repository": place,
            "swarm_backup_id": backup,
            "swarm_restore_trial": options.trial,
            "swarm_abandon_volumes": options.abandon_volumes,
            "swarm_allow_mix": options.allow_mix or None,
            "swarm_cluster_encryption": options.encryption == "on" if options.encryption else None,
        }
        plan = recovery_text.fact(operation.play("restore_plan", **variables), "restore_plan")
        is_agreed = False
        try:
            is_agreed = _ask(plan, options, output)
        finally:
            if is_new and not is_agreed:  # the next run may name other servers or options
                cluster.inventory.unlink()
        if not is_agreed:
            return
        if not cluster.managers:
            _write_variables(operation, plan["variables"])
        operation.remember(servers)  # after a failure, the other verbs can show what is wrong
        report = operation.play("restore_steps", restore_agreed=_without_texts(plan), **variables)
        joining.grant_access(operation, servers)
        show_nodes(report.nodes, output)
        output.warn(joining.ask_routers(operation, servers))
    _conclude(cluster, recovery_text.fact(report, "recovery_done"), options.trial, output)
    recovery_text.show_done(recovery_text.fact(report, "restore_done"), output)


# --- what the user has typed -----------------------------------------------------------------------------------------


def _read_place(text: str) -> str:
    try:
        place = read_repository(text)
    except ValueError:  # its text is not quoted, because it may hold a password
        raise ClientError(
            "the first argument is the repository. Write s3:https://HOST/BUCKET or sftp://USER@HOST/PATH, as "
            "`swarm offsite set` has printed it."
        ) from None
    if place == CLUSTER:
        raise ClientError(
            "the repository `cluster` is stored on the old hosts. If some of those hosts are left, "
            f"see {DISASTERS_PAGE}."
        )
    return place


def _read_secret(path: str) -> bytes:
    """It is read once, so the file may be a pipe."""
    with convert_error(OSError, f"cannot read {path}"), Path(path).open("rb") as file:
        content = file.read(MAX_SECRET + 1)
    if not content.strip() or len(content) > MAX_SECRET:
        raise ClientError(f"{path} must have between 1 and {MAX_SECRET} bytes")
    return content


def _read_keys(place: str, path: str | None) -> bytes:
    if place.startswith("/") != (path is None):
        raise ClientError("a folder needs no --keys-file" if path else "S3 and SFTP need --keys-file")
    keys = _read_secret(path) if path is not None else b""
    with convert_error(ValueError, f"{path} does not hold keys for this repository"):
        read_keys(place, keys)
    return keys


@contextlib.contextmanager
def _secrets(keys: bytes, password: bytes) -> Iterator[Result]:
    """Yield the playbooks' variables for them. Ansible inherits the environment, which no other user can read."""
    given = {"RESTORE_KEYS": keys, "RESTORE_PASSWORD": password}
    os.environ.update({f"SWARM_{name}": base64.b64encode(content).decode() for name, content in given.items()})
    try:
        yield {
            "restore_keys": "{{ lookup('ansible.builtin.env', 'SWARM_RESTORE_KEYS') | b64decode }}",
            "restore_password": "{{ lookup('ansible.builtin.env', 'SWARM_RESTORE_PASSWORD') }}",
        }
    finally:
        for name in given:
            del os.environ[f"SWARM_{name}"]


# --- the inventory ---------------------------------------------------------------------------------------------------


def _cluster_for(typed: list[Server], options: argparse.Namespace) -> Cluster:
    """A new cluster, or the remembered one that has just these servers. No other inventory is touched."""
    if options.host or options.context:
        raise ClientError("`swarm restore` takes servers as arguments, and a name with --cluster")
    named = options.cluster or os.environ.get("SWARM_CLUSTER")
    names = [named] if named else [clusters.read_current_name() or joining.DEFAULT_NAME, SECOND_NAME]
    candidates = [clusters.load_cluster(name) for name in names]
    same = [cluster for cluster in candidates if _addresses_in(cluster) == {server.address for server in typed}]
    free = [cluster for cluster in candidates if not cluster.inventory.exists()]
    if not same and not free:
        raise ClientError(
            f"this machine remembers other servers as the cluster {names[-1]}. If they are lost, run `swarm cluster "
            f"forget {names[-1]}`, which keeps their inventory. Otherwise choose another name with --cluster."
        )
    return (same or free)[0]


def _addresses_in(cluster: Cluster) -> set[str]:
    """A first look, without Ansible. `joining.same_servers` decides."""
    try:
        return set(_ADDRESS_LINE.findall(cluster.inventory.read_text(encoding="utf-8", errors="replace")))
    except OSError:
        return set()


def _write_variables(operation: Operation, variables: Result) -> None:
    """Keep the settings of the state that the inventory's defaults would undo."""
    text = before = operation.text()
    anchor = "    ansible_python_interpreter:"
    for name, value in variables.items():
        if name not in text:
            text = text.replace(anchor, f"    {name}: {value}  # as in the restored state\n{anchor}", 1)
    if text != before:
        clusters.write_file(operation.cluster.inventory, text)


# --- the plan and the result -----------------------------------------------------------------------------------------


def _ask(plan: Result, options: argparse.Namespace, output: Output) -> bool:
    """Show the plan, and return whether to go on. Raises ClientError for a refusal, also the user's."""
    output.heading("Plan")
    for line in plan["lines"]:
        output.line(f"  {line}")
    if plan["refusals"]:
        raise ClientError("\n".join([*plan["refusals"], f"So {_UNTOUCHED}"]))
    if options.dry_run:
        output.line(f"Because of --dry-run, {_UNTOUCHED}")
        return False
    try:
        output.confirm("Restore the cluster?", options.yes)
    except ClientError:
        advice = "" if sys.stdin.isatty() else "\nTo confirm without a prompt, add --yes."
        raise ClientError(f"{_UNTOUCHED}{advice}") from None
    return True


def _without_texts(plan: Result) -> Result:
    """Ansible would read another program's message as a template."""
    volumes = [{**volume, "problem": volume["problem"] and "it has no backup"} for volume in plan["volumes"]]
    return {**plan, "lines": [], "volumes": volumes}


def _conclude(cluster: Cluster, done: Result, is_trial: bool, output: Output) -> None:
    """A trial does not become the current cluster, because the next deployment is meant for the original."""
    lacks = ", but some services do not run yet" if done["services"] or done["waiting"] else ""
    output.heading(f"The cluster is {'restored as a trial' if is_trial else 'back'}{lacks}.")
    output.line(f"Its inventory is {cluster.inventory}")
    if is_trial:
        output.line(f"Reach it with --cluster {cluster.name}. To keep it, run this command again without --trial.")
    elif (former := clusters.read_current_name()) != cluster.name:
        remembered.use(cluster.name, output)
        if former:
            output.line(f"If {former} is the lost cluster, remove it from this machine: swarm cluster forget {former}")
    recovery_text.show_done(done, output)
