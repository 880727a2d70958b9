"""`swarm volume import`, `export` and `dump`: data between this machine and a managed volume on any host."""

from __future__ import annotations

import contextlib
import os
import re
import secrets
import sys
import tarfile
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from urllib.parse import quote, urlencode

import msgspec
from rich.console import Console

from swarm_agent.model.levels import V0_6
from swarm_agent.model.volume.volume_api import Unpacked, VolumeInfo
from swarm_agent.model.volume.volume_labels import NAME
from swarm_agent.model.volume.volumes import VolumeState
from swarm_agent.model.words import size_text
from swarm_cli.verbs import Commands, add_verb

from . import backup_jobs as jobs
from . import local_archives
from .client import PIECE, Agent, CommandError, NoAnswer, console_for
from .volume_tasks import await_tasks
from .volume_watch import PATH, PATIENCE, POLL, path_of, read_info, settled

SILENCE = 24 * 3600.0  # seconds; a host sends nothing while it copies or syncs a large volume


def add_commands(actions: Commands) -> None:
    parser = add_verb(actions, "import", import_, "fill a volume from a folder or a tar archive")
    parser.add_argument("name", metavar="VOLUME", help="it is created if it is missing")
    parser.add_argument("source", metavar="FOLDER|FILE|-", help="an archive may have gzip, bzip2 or xz")
    parser.add_argument("--node", default="", help="the host for a new volume (default: that of its stack's volumes)")
    parser.add_argument("--owner", metavar="UID[:GID]", default="", help="give all files to this user")
    parser.add_argument("--yes", action="store_true", help="do not ask")
    parser = add_verb(actions, "export", export, "copy a volume into a folder or a tar archive")
    parser.add_argument("name", metavar="VOLUME")
    parser.add_argument("target", metavar="FOLDER|FILE|-", help="a new name; .tar, .gz, .bz2 and .xz mean an archive")
    parser.add_argument("--max-pause", metavar="DURATION", default="30s", help="of its tasks (default: %(default)s)")
    parser = add_verb(actions, "dump", dump, "print a backup that is the output of a command")
    parser.add_argument("name", metavar="VOLUME")
    parser.add_argument("snapshot", metavar="BACKUP", nargs="?", default="", help="its id (default: the newest)")


def _require_level(agent: Agent) -> None:
    if (level := agent.json("/swarm-agent/v1/level").get("Cluster", 0)) < V0_6:
        raise CommandError(
            f"this needs feature level {V0_6}, but the cluster has level {level}", remedy="upgrade all hosts"
        )


def _archive(node_id: str, name: str, **query: object) -> str:
    return f"/swarm-agent/v1/nodes/{node_id}/archives/{name}?{urlencode(query)}"


def _aside() -> Console:
    """Standard output may carry the data."""
    return console_for(sys.stderr)


def _counted(pieces: Iterator[bytes]) -> Iterator[bytes]:
    size, shown_at = 0, time.monotonic()
    for piece in pieces:
        size += len(piece)
        if time.monotonic() - shown_at >= 5:
            shown_at = time.monotonic()
            print(f"copied {size_text(size)}", file=sys.stderr)
        yield piece


def import_(agent: Agent, console: Console, name: str, source: str, node: str, owner: str, yes: bool) -> None:
    """Replace a volume's data with a folder or a tar archive. Files keep their modes and their owners' numbers.

    The tasks run until all files are on the host's disk. Then they restart, and their former data is set aside.
    The command returns when they run again.

        swarm volume import shop_db ./data
        ssh old-server tar -cz --numeric-owner -C /srv/db . | swarm volume import --yes shop_db -
    """
    if not NAME.fullmatch(name):
        raise CommandError(f"{name!r} is not a volume name; the volume comes first, and then the folder")
    if source != local_archives.PIPE and not os.path.exists(source):
        raise CommandError(f"{source} does not exist")
    _require_level(agent)
    volumes = msgspec.json.decode(agent.call("GET", PATH), type=list[VolumeInfo])
    volume = next((it for it in volumes if it.name == name), VolumeInfo(name=name))
    host = _host_for(agent, volume, volumes, node)
    console.print(_intent(agent, volume, volumes, host["Description"]["Hostname"]))
    jobs.ask_consent("Import it?", given=yes)
    try:
        answer = replace(agent, timeout=SILENCE).upload(
            _archive(host["ID"], name, owner=owner), _counted(local_archives.read(source))
        )
    except CommandError as error:
        raise CommandError(f"{error}; volume {name} was not changed") from None
    unpacked = msgspec.json.decode(answer, type=Unpacked)
    done = settled(agent, name, _adopt(agent, volume, host["ID"], unpacked.copy).generation)
    console.print(f"{name} on {done.hostname} holds {size_text(unpacked.size)}, which belong to user {unpacked.uid}")
    if unpacked.former_uid not in (0, unpacked.uid) and not owner:
        console.print(f"Warning: the former data belonged to user {unpacked.former_uid}. See --owner.")
    await_tasks(agent, console, [name], "the files are imported")


def _host_for(agent: Agent, volume: VolumeInfo, volumes: list[VolumeInfo], term: str) -> jobs.Json:
    if volume.move is not None:
        raise CommandError(f"volume {volume.name} is moving", remedy="try again afterwards")
    if volume.state == "unavailable" and not term:
        raise CommandError(
            f"the host of volume {volume.name} is down", remedy="if it is lost, choose another with --node"
        )
    if term or volume.node_id:
        chosen: jobs.Json = agent.json(f"/nodes/{quote(term or volume.node_id, safe='')}")
        if volume.node_id not in ("", chosen["ID"]) and volume.state != "unavailable":
            raise CommandError(
                f"volume {volume.name} is imported on its owner, {volume.hostname}", remedy="move it first"
            )
        return chosen
    # A task needs all its volumes on one host.
    near = Counter(it.node_id for it in volumes if _stack_of(it.name) == _stack_of(volume.name))
    own = agent.json("/info")["Swarm"]["NodeID"]
    usable = [
        it for it in agent.json("/nodes") if (it["Status"]["State"], it["Spec"]["Availability"]) == ("ready", "active")
    ]
    if not usable:
        raise CommandError("no node is ready and active")
    return dict(max(usable, key=lambda it: (near[it["ID"]], it["ID"] == own)))


def _stack_of(name: str) -> str:
    return re.split(r"[_.]", name)[0]


def _intent(agent: Agent, volume: VolumeInfo, volumes: list[VolumeInfo], host: str) -> str:
    name = volume.name
    if volume.state == "unavailable":
        return f"Volume {name} goes to {host}. {volume.hostname} must be switched off: else its tasks still run."
    if volume.node_id or any("Volume" in it for it in agent.json(f"/swarm-agent/v1/volume-hosts/{name}")):
        return f"Volume {name} gets these files, on {host}. Its tasks restart, and its present data is set aside."
    if meant := [it.name for it in volumes if it.name[len(_stack_of(it.name)) + 1 :] == name]:
        return f"Volume {name} is NEW, on {host}, and no service uses it. Did you mean {' or '.join(meant)}?"
    return f"Volume {name} is new, on {host}. Services that mount exactly this name will find these files."


def _adopt(agent: Agent, volume: VolumeInfo, node_id: str, copy: str) -> VolumeInfo:
    """The leader knows the copy after the host's next report."""
    request = {"Node": node_id, "Copy": copy, "Force": True, "Generation": volume.generation}
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            return read_info(agent.call("POST", f"{path_of(volume.name)}/adopt", request))
        except CommandError as error:
            if error.status != 404 or time.monotonic() > deadline:
                later = f"swarm volume adopt {volume.name} {node_id} --copy {copy} --force"
                raise CommandError(f"{error}. The files are on the host; to use them, run: {later}") from None
        time.sleep(POLL)


def _download(agent: Agent, name: str, **query: str) -> Iterator[bytes]:
    volume = read_info(agent.call("GET", path_of(name)))
    if volume.state != VolumeState.READY:
        raise CommandError(volume.problem or f"volume {name} is {volume.state}; try again when it is ready")
    path = _archive(volume.node_id, name, id=volume.id, generation=volume.generation, **query)
    try:
        yield from _counted(replace(agent, timeout=SILENCE).stream("GET", path))
    except NoAnswer:
        causes = f"the connection was lost, or the volume has changed; the agent's log on {volume.hostname} says more"
        raise CommandError(f"the export is incomplete: {causes}") from None


def export(agent: Agent, name: str, target: str, max_pause: str) -> None:
    """Copy one instant of a volume's data to this machine.

    If tasks write to it, its host needs room for a copy, and the tasks pause briefly, as for a backup.
    """
    local_archives.check_target(target)
    _require_level(agent)
    local_archives.write(target, _download(agent, name, max_pause=max_pause))
    if target != local_archives.PIPE:
        is_yours = local_archives.is_folder(target) and os.geteuid()
        _aside().print(
            f"{target} has the data of {name}"
            + ("; all files are yours, and only an archive keeps their owners" if is_yours else "")
        )


def dump(agent: Agent, name: str, snapshot: str) -> None:
    """Print what a backup command has stored. It is verified in a temporary volume before the first byte is printed.

    swarm volume dump shop_db | swarm exec db psql -U postgres
    """
    local_archives.check_target(local_archives.PIPE)
    _require_level(agent)
    temporary = f"{name[:200]}-dump-{secrets.token_hex(3)}"
    jobs.refresh(agent, _aside(), name)
    chosen = agent.json(jobs.path(name, "restore"), {"Snapshot": snapshot, "To": temporary, "DryRun": True})["Snapshot"]
    if not chosen["Dump"]:
        raise CommandError(f"{jobs.described(chosen)} has files", remedy="restore it with --to, and export that volume")
    _aside().print(f"{name}: {jobs.described(chosen)}")
    try:
        jobs.run(agent, _aside(), name, "restore", {"Snapshot": chosen["ID"], "To": temporary})
        with tarfile.open(fileobj=local_archives.Pieces(_download(agent, temporary)), mode="r|") as archive:
            for file in filter(None, map(archive.extractfile, archive)):
                local_archives.write(local_archives.PIPE, iter(partial(file.read, PIECE), b""))
    finally:
        with contextlib.suppress(CommandError):
            if (agent.json(jobs.path(name, "backups")).get("Job") or {}).get("To") == temporary:
                agent.call("DELETE", jobs.path(name, "backups"))
        with contextlib.suppress(CommandError):  # it may not exist yet
            agent.call("DELETE", path_of(temporary))
