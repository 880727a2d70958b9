"""`swarm volume recover`: gives the volumes of a lost host new owners, with the data of their newest backups."""

from __future__ import annotations

from rich.console import Console

from swarm_agent.model.disasters import DISASTERS_PAGE
from swarm_agent.model.words import counted
from swarm_cli.verbs import Commands, add_verb
from swarm_client.api.client import Client, join_path
from swarm_client.api.errors import ClientError

from . import backup_jobs as jobs
from .backup_jobs import Json
from .console import ask_consent
from .volume_tasks import await_tasks
from .volume_watch import settled


def add_commands(actions: Commands) -> None:
    parser = add_verb(actions, "recover", recover, "restore the volumes of a lost host elsewhere")
    parser.add_argument("lost", metavar="LOST_NODE", help="a node that is down or was removed, or has lost its data")
    parser.add_argument("--node", default="", help="the new owner (default: one that suits each service)")
    parser.add_argument("--empty", action="store_true", help="let volumes without a backup of files start empty")
    parser.add_argument("--yes", action="store_true", help="do not ask")


def recover(client: Client, console: Console, lost: str, node: str, empty: bool, yes: bool) -> None:
    """Restore all volumes of a host that is lost for good on other hosts, and start their tasks there.

    It asks every place that could have a backup, and takes the newest.
    Switch the lost host off first. All changes since each backup are lost. If the host returns, its data is set aside.
    With --empty, a volume whose backup is a command's output gets it in a second volume, NAME-dump-ID.
    Run the command again if it was interrupted or left volumes behind. It waits until the tasks run.
    """
    owned = _read_plan(client, lost, node)
    problems = _search(client, console, owned)
    plan = [_decided(entry, problems.get(entry["Volume"], ""), empty) for entry in _still_lost(client, lost, node)]
    if not owned and not plan:
        console.print(f"{lost} owns no volume")
        return
    for entry in plan:
        console.print(f"{entry['Volume']}: {_intent(entry)}")
        for warning in (*entry.get("Warnings", ()), *entry.get("MissingImages", ())):
            if warning not in entry["Problem"]:
                console.print(f"  Warning: {warning}")
    possible = [entry for entry in plan if not entry.get("Problem")]
    if possible:
        console.print(f"All later changes are lost. {lost} must be switched off: if it is only cut off, its tasks run.")
        ask_consent(f"Recover {counted(len(possible), 'volume')}?", given=yes)
    for entry in possible:
        try:
            _carry_out(client, console, lost, entry)
        except ClientError as error:
            entry["Problem"] = error.text
            console.print(f"{entry['Volume']}: not recovered: {error.text}")
    if left := [entry["Volume"] for entry in plan if entry.get("Problem")]:
        _advise_empty(console, lost, plan)
        count = f"{len(left)} of {counted(len(plan), 'volume')}"
        raise ClientError(f"{count} not recovered: {', '.join(left)}", remedy=f"see {DISASTERS_PAGE}")
    done = "the volumes have new owners"
    if missing := [text for entry in plan for text in entry.get("MissingImages", ())]:
        raise ClientError(f"{done}, but {'; '.join(dict.fromkeys(missing))}")
    await_tasks(client, console, sorted({entry["Volume"] for entry in (*owned, *plan)}), done)


def _read_plan(client: Client, lost: str, node: str = "") -> list[Json]:
    return list(client.get(join_path("/swarm-agent/v1/recovery", lost), node=node))


def _still_lost(client: Client, lost: str, node: str) -> list[Json]:
    """The restore of an interrupted run may have ended meanwhile, and with it the last trace of a removed node."""
    try:
        return _read_plan(client, lost, node)
    except ClientError as error:
        if error.status != 404:
            raise
        return []


def _search(client: Client, console: Console, plan: list[Json]) -> dict[str, str]:
    """Let the cluster look for the backups of all volumes at once. Returns the failures by volume."""
    started, problems = {}, {}
    for entry in (it for it in plan if it["Configured"]):
        name = entry["Volume"]
        try:
            started[name] = jobs.start(client, console, name, "backups/refresh", {"Node": entry["NodeID"]})["Job"]
        except ClientError as error:
            problems[name] = error.text
    for name, job in started.items():
        try:
            problems[name] = jobs.wait(client, console, name, job).get("Error", "")
        except ClientError as error:
            problems[name] = error.text
    return problems


def _decided(entry: Json, failure: str, empty: bool) -> Json:
    """The entry with all that stops it as its `Problem`. `NeedsEmpty`: only the lack of a backup does."""
    snapshot = entry.get("Snapshot")
    if entry.get("Intact"):
        return {**entry, "Problem": ""}
    problem = failure or entry.get("Problem", "")
    if problem or empty or (snapshot is not None and not snapshot["Dump"]):
        return {**entry, "Problem": problem}
    lack = f"it has only {jobs.described(snapshot)}" if snapshot else "it has no backup of its present data"
    return {**entry, "Problem": entry.get("Lack") or lack, "NeedsEmpty": True}


def _advise_empty(console: Console, lost: str, plan: list[Json]) -> None:
    """The last advice. It is not given for a volume while a place that may have its backups fails to answer."""
    for entry in (it for it in plan if it.get("NeedsEmpty")):
        advice = f"As a last resort, swarm volume recover {lost} --empty starts {entry['Volume']} without data."
        if entry.get("Snapshot"):
            advice += f" Its dump goes into volume {_dump_volume(entry)}; stop its clients until you have loaded that."
        console.print(advice)


def _dump_volume(entry: Json) -> str:
    return f"{entry['Volume']}-dump-{entry['Snapshot']['ID'][: jobs.ID]}"


def _intent(entry: Json) -> str:
    snapshot = entry.get("Snapshot")
    if entry["Problem"]:
        return f"cannot be recovered: {entry['Problem']}"
    if entry.get("Intact"):
        return f"goes to {entry['Hostname']}, which has its data"
    if snapshot is not None and not snapshot["Dump"]:
        place = f" in {entry['Place']}" if entry.get("Place") else ""
        return f"goes to {entry['Hostname']}, from {jobs.described(snapshot)}{place}"
    beside = f"; {jobs.described(snapshot)} goes into volume {_dump_volume(entry)}" if snapshot else ""
    return f"starts EMPTY on {entry['Hostname']}{beside}"


def _check_still_lost(client: Client, lost: str, entry: Json) -> None:
    """The consent holds only for the data of a host that is still lost."""
    generations = {it["Volume"]: it["Generation"] for it in _read_plan(client, lost)}
    if generations.get(entry["Volume"]) != entry["Generation"]:
        raise ClientError("it has changed meanwhile")


def _carry_out(client: Client, console: Console, lost: str, entry: Json) -> None:
    name, host, snapshot = entry["Volume"], entry["Hostname"], entry.get("Snapshot")
    _check_still_lost(client, lost, entry)
    if entry.get("Intact"):
        adopted = client.post(jobs.path(name, "adopt"), {"Node": entry["NodeID"], "Generation": entry["Generation"]})
        settled(client, name, adopted["Generation"])
        console.print(f"{name}: recovered on {host}")
        return
    if snapshot is not None:
        request = {"Snapshot": snapshot["ID"], "Node": entry["NodeID"]}
        if not snapshot["Dump"]:
            jobs.run(client, console, name, "restore", {**request, "ReplaceGeneration": entry["Generation"]})
            console.print(f"{name}: recovered on {host}")
            return
        if _dump_volume(entry) not in [volume["Name"] for volume in client.get("/swarm-agent/v1/volumes")]:
            jobs.run(client, console, name, "restore", {**request, "To": _dump_volume(entry)})
            _check_still_lost(client, lost, entry)
    adopted = client.post(jobs.path(name, "adopt"), {"Node": entry["NodeID"], "Empty": True, "Force": True})
    settled(client, name, adopted["Generation"])
    advice = f"; load the file `dump` of volume {_dump_volume(entry)}, unless replicas refill it" if snapshot else ""
    console.print(f"{name}: starts empty on {host}{advice}")
