"""Reads managed volumes from a manager."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from ..api.answers import Json
from ..api.client import Client
from ..api.errors import ClientError
from ..api.schema import BackupHealth, Backups, VolumeInfo

LABEL = "swarm.volumes"
"""On a service, it makes volumes managed. On the cluster, it sets the default. On a node, it permits the removal."""
MANAGED, SHARED, LOCAL, ABANDON = "managed", "shared", "local", "abandon"
PATH = "/swarm-agent/v1/volumes"
PASSING = ("searching", "arriving", "moving")
"""States that end without a user's help."""
LOST = ("unavailable", "missing")
"""The states of a volume that needs a recovery."""


def make_volume_path(name: str, action: str = "") -> str:
    """Return the API's path of a volume, or of one of its routes. Raises ClientError."""
    if not name or "/" in name:
        raise ClientError(f"{name!r} is not a volume name")
    return f"{PATH}/{name}/{action}".removesuffix("/")


def keeps_default_label(present: Mapping[str, str], cluster: Mapping[str, str], mounts: Iterable[Json]) -> bool:
    """Return whether the cluster's default would keep a service's label MANAGED, which is then no difference.

    `present` and `cluster` are the labels of the service and of the cluster. `mounts` are the service's new options."""
    has_volume = any(map(_is_local_volume, mounts))
    return has_volume and present.get(LABEL) == MANAGED and cluster.get(LABEL) != LOCAL


def _is_local_volume(mount: Json) -> bool:
    driver = mount.get("driver_config") or {}
    is_plain = driver.get("name") in (None, "", "local") and not driver.get("options")
    return mount.get("type") == "volume" and bool(mount.get("source")) and is_plain


def list_managed_volumes(client: Client) -> list[VolumeInfo]:
    """Return all managed volumes, as the API returns them."""
    return list(client.get(PATH))


def read_backups(client: Client, name: str, **query: object) -> Backups:
    """Return a volume's backups with their repository, health and running job, as the API has them."""
    backups: Backups = client.get(make_volume_path(name, "backups"), **query)
    return backups


def list_owned_volumes(client: Client, node_id: str) -> list[VolumeInfo]:
    """Return the volumes whose data is on this node."""
    return [volume for volume in list_managed_volumes(client) if volume["NodeID"] == node_id]


def is_leaving(volume: VolumeInfo) -> bool:
    """Return whether a volume of a drained node moves, or is about to. One that no service uses stays."""
    return bool(volume.get("Move") or (volume["Services"] and not volume.get("Problem")))


def summarize_volume(client: Client, volume: VolumeInfo) -> Json:
    """Return a volume in the format that modules return."""
    backups: Backups | None = client.find(make_volume_path(volume["Name"], "backups"))  # it may be gone by now
    health: BackupHealth = backups["Health"] if backups else {"State": "none"}
    move, last = volume.get("Move"), health.get("Last") or {}
    proof, offsite = volume.get("Proof") or {}, volume.get("Offsite") or {}
    return {
        "name": volume["Name"],
        "id": volume["ID"],
        "state": volume["State"],
        "problem": volume.get("Problem", ""),
        "node": volume["Hostname"],
        "node_id": volume["NodeID"],
        "size": volume["Size"],
        "services": volume["Services"],
        "move": {key.lower(): move[key] for key in ("Source", "Target", "Phase", "Copied", "Size")} if move else {},
        "move_warning": volume.get("MoveWarning", ""),
        "copies": [
            {"node": it["Hostname"], "id": it.get("ID", ""), "size": it["Size"], "changed_at": it.get("ChangedAt", "")}
            for it in volume["Copies"]
        ],
        "backup": {
            "state": health["State"],
            "time": last.get("Time", ""),
            "problem": health.get("Problem", ""),
            "warning": health.get("Warning", ""),
        },
        "proof": {
            "state": proof.get("State", "none"),
            "time": proof.get("ProvenAt", ""),
            "backup": proof.get("Backup", ""),
            "verdict": proof.get("Verdict", ""),
            "restore_seconds": proof.get("RestoreSeconds", 0.0),
            "problem": proof.get("Problem", ""),
        },
        "offsite": {
            "state": offsite.get("State", "uncovered"),
            "time": offsite.get("LastBackup", ""),
            "problem": offsite.get("Problem", ""),
        },
    }


def describe_volume_state(volume: VolumeInfo) -> str:
    """Return a volume's state for messages, with the progress of its move or its problem."""
    if move := volume.get("Move"):
        progress = f"{move['Phase']}, {move['Copied'] >> 20} of {move['Size'] >> 20} MiB"
        return f"volume {volume['Name']} is moving to {move['Target']} ({progress})"
    problem = volume.get("Problem") or ("" if volume["Services"] else "no service uses it")
    return f"volume {volume['Name']} is {volume['State']}" + (f": {problem}" if problem else "")
