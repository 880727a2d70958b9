# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The steps of a restore that run on the first new manager. A label of the cluster says how far they have come, so
each step can run again."""

from __future__ import annotations

import base64
import contextlib
import json
import os
import time
from collections.abc import Iterator, Sequence
from typing import Any

from . import restore_signs
from .swarm_client.api.answers import Json
from .swarm_client.api.client import Client
from .swarm_client.api.errors import ApiError, ClientError, Unreachable
from .swarm_client.api.objects import inspect_node, list_nodes
from .swarm_client.api.reading import Access
from .swarm_client.api.schema import OffsiteHealth
from .swarm_client.memory_files import create_memory_file
from .swarm_client.operations import offsite, restore_plan
from .swarm_client.operations.restore_plan import LABEL, PAUSED, RESUMED, Progress
from .swarm_client.resources import volumes
from .swarm_client.resources.backup_jobs import STATE, JobFailed, Jobs
from .swarm_client.resources.backup_lists import read_time
from .swarm_client.resources.cluster import node_summary, read_labels, read_membership, set_labels
from .swarm_client.rules.backup_choice import read_id
from .swarm_client.rules.remedies import DISASTERS_PAGE, advise_verb


@contextlib.contextmanager
def _in_memory(content: bytes) -> Iterator[str]:
    """The path of a file that root's other processes can open, and that is on no disk."""
    with os.fdopen(create_memory_file("restore"), "w+b") as file:
        file.write(content)
        file.flush()
        yield f"/proc/{os.getpid()}/fd/{file.fileno()}"


class Restore:
    """Each public method is a state of swarm_restore. It returns the module's result, and raises ClientError."""

    def __init__(self, module: Any, client: Client) -> None:
        self._module, self._params, self._client = module, module.params, client
        self._hosts: list[Json] = module.params["hosts"]
        self._access = Access(client, module.check_mode, module.params["wait_timeout"])

    def checked(self) -> Json:
        """Refuse hosts that are in a cluster, unless an unfinished restore has formed it."""
        node_ids = [node["ID"] for node in list_nodes(self._client)] if self._progress() else []
        if names := restore_plan.find_foreign_hosts(self._hosts, node_ids):
            raise ClientError(
                f"these servers are in a cluster, so nothing was changed: {', '.join(names)}\n"
                "If an earlier run has finished the restore, there is nothing left to do. Otherwise use empty servers. "
                f"If a manager of the lost cluster is left, restore nothing; see {DISASTERS_PAGE}."
            )
        return {"changed": False, "begun": bool(node_ids)}

    def planned(self) -> Json:
        """Read the repository, and look for the original cluster."""
        if self._module.check_mode and not os.path.exists(self._params["swarmctl"]):
            return {"changed": False, "skipped": True, "msg": "without an agent, this host cannot read the repository"}
        progress, wanted = self._progress(), self._params["backup"]
        if progress and read_time(wanted):
            wanted = json.loads(self._swarmctl("inspect", wanted))["Snapshot"]["ID"]
        if progress and not progress.backup.startswith(read_id(wanted)):
            raise ClientError(
                f"these servers already have the state of backup {progress.backup[:8]}; use empty servers, "
                "or name that backup to continue"
            )
        saved = json.loads(self._swarmctl("inspect", progress.backup if progress else wanted))
        signs = [] if self._params["trial"] else self._signs(saved, progress)
        options = {"abandon": self._params["abandon_volumes"], "trial": self._params["trial"], "signs": signs}
        options["allow_mix"] = self._params["allow_mix"]
        plan = restore_plan.make_plan(saved, self._hosts, time.time(), **options)
        if progress:
            plan["lines"].insert(0, "An earlier run has restored the state. This run does the remaining steps.")
        return {"changed": False, "plan": plan}

    def restored(self) -> Json:
        """Make this host the only manager of the saved state, and let it read the off-site copy."""
        plan, progress = self._params["plan"], self._progress()
        if progress and progress.backup != plan["backup"]:
            raise ClientError(f"this host already has the state of backup {progress.backup[:8]}")
        if self._module.check_mode:
            return {"changed": progress is None}
        if progress is None:
            self._restore_state(plan)
        self._access.wait_until(self._is_ready, "the restored manager is not ready")
        if plan["is_copy"]:  # the address or the keys may be newer than the state
            self._client.post(offsite.PATH, {"Repository": self._params["repository"], "Keys": self._params["keys"]})
        return {"changed": progress is None, "lost": self._lost(plan)}

    def finished(self) -> Json:
        """Turn the backups on again, unless this is a trial, and say which names must change."""
        plan, progress = self._params["plan"], self._progress()
        is_due = progress is not None and not self._params["trial"]
        lines = []
        if progress is not None and is_due and not self._module.check_mode:
            self._mark(progress._replace(stage=RESUMED))
            lines = self._resume_backups()
            self._mark(None)
        if not self._params["trial"]:
            found = {name: restore_signs.addresses_of(name) for name in plan["names"]}
            lines += restore_plan.describe_dns_changes(found, self._hosts)
            lines += restore_plan.describe_unknown_volumes(plan["unknown_volumes"])
        return {"changed": is_due, "lines": lines}

    # --- the repository ----------------------------------------------------------------------------------------------

    def _password(self) -> bytes:
        return base64.b64decode(self._params["password"]).strip()

    def _swarmctl(self, action: str, backup: str, *arguments: str) -> str:
        with _in_memory(self._password()) as password, _in_memory(self._params["keys"].encode()) as keys:
            options = ["--key-file", password, "--access-file", keys, *([f"--backup={backup}"] if backup else [])]
            command = [self._params["swarmctl"], "state", action, *options, "--", *arguments]
            code, output, errors = self._module.run_command([*command, self._params["repository"]])
        if code:
            reason = errors.strip().removeprefix("swarmctl: ").removeprefix("found no state backup; ")
            raise ClientError(f"cannot read the state backup: {reason}")
        return str(output)

    def _signs(self, saved: Json, progress: Progress | None) -> list[str]:
        own = {host["address"] for host in self._hosts}
        answers = restore_signs.signs_of_life(saved["Contents"], own, progress is not None)
        return answers + restore_plan.describe_later_backups(saved["Newest"], progress)

    # --- the cluster -------------------------------------------------------------------------------------------------

    def _progress(self) -> Progress | None:
        try:
            if not read_membership(self._client).get("ControlAvailable"):
                return None
        except Unreachable:
            return None
        return restore_plan.read_progress(read_labels(self._client))

    def _restore_state(self, plan: Json) -> None:
        with _in_memory(b"") as path:
            self._swarmctl("fetch", plan["backup"], path)
            request = {
                "Path": path,
                "Secret": base64.b64encode(self._password()).decode(),
                "Progress": str(Progress(PAUSED, plan["backup"], plan["newest"])),
                "ListenAddr": self._params["listen_addr"] or "",
                "AdvertiseAddr": self._params["advertise_addr"] or "",
                "DataPathAddr": self._params["data_path_addr"] or "",
            }
            self._client.post("/swarm-agent/v1/restore", request)

    def _is_ready(self) -> tuple[bool, str]:
        node_id = read_membership(self._client)["NodeID"]
        state = node_summary(inspect_node(self._client, node_id))["state"]
        return state == "ready", f"its node is {state}"

    def _lost(self, plan: Json) -> dict[str, str]:
        """The successors of the old nodes that are left, or that volumes name. A worker may have survived."""
        states = {node["ID"]: node_summary(node)["state"] for node in list_nodes(self._client)}
        owners = {volume["NodeID"] for volume in volumes.list_managed_volumes(self._client)}
        lost = {node_id for node_id, state in states.items() if state != "ready"} | (owners - states.keys())
        old = {*plan["successors"], *(volume["node_id"] for volume in plan["volumes"])}
        return {it: plan["successors"].get(it, self._hosts[0]["hostname"]) for it in sorted(lost & old)}

    def _mark(self, progress: Progress | None) -> None:
        set_labels(self._client, {LABEL: str(progress) if progress else ""})

    def _resume_backups(self) -> list[str]:
        """The new state must be safe before the restore counts as done. The volumes' data is in the repository."""
        if repository := offsite.read_status(self._client)["Repository"]:
            offsite.start_sync(self._client, resume=True)
            self._await_copy()
        else:
            self._back_up_state()
        lines = [f"Backups are on again. The new state is in {repository or self._params['repository']}."]
        ready = [it["Name"] for it in volumes.list_managed_volumes(self._client) if it["State"] == "ready"]
        restored = [it["name"] for it in self._params["plan"]["volumes"] if it["name"] in ready]
        return lines + self._begin_backups(restored)

    def _await_copy(self) -> None:
        def of_state() -> OffsiteHealth:
            return offsite.read_status(self._client)["Copies"][0]

        self._access.wait_until(
            lambda: (not of_state()["Busy"], "it is busy"), "the state's off-site copy has not finished"
        )
        if (found := of_state())["State"] != "ok":
            reason = found.get("Problem") or found["State"]
            raise ClientError(f"the cluster runs, but its state was not copied off-site: {reason}")

    def _back_up_state(self) -> None:
        try:
            Jobs(self._client, self._params["wait_timeout"]).run(STATE, "backups", {})
        except JobFailed as error:
            raise ClientError(f"the cluster runs, but its state backup has failed: {error.reason}") from None

    def _begin_backups(self, names: Sequence[str]) -> list[str]:
        """Give the new hosts backups of their own. A large volume takes long, and the cluster reports a failure."""
        begun: list[str] = []
        lines = []
        for name in names:
            try:
                if name not in begun:
                    begun += self._client.post(f"{volumes.PATH}/{name}/backups", {})["Volumes"]
            except ApiError as error:
                lines.append(f"Volume {name} has no new backup yet ({error.reason}); see {advise_verb('volume ls')}.")
        if begun:
            lines.insert(0, f"A new backup of {', '.join(begun)} has begun; {advise_verb('volume ls')} shows it.")
        return lines
