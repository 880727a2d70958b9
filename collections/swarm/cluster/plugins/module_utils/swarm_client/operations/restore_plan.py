"""Plans the restore of a lost cluster on new hosts. No I/O.

`saved` is the output of `swarmctl state inspect`. Each of `hosts` has its inventory `name`, its `hostname`, its
`address` in the cluster, the address at which it is `reached`, whether it is a `manager` and a `router`, and its
`floating` address.
"""

from __future__ import annotations

import datetime
import ipaddress
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from ..api.answers import Json
from ..api.schema import SavedContents, SavedHost, SavedVolume, Snapshot
from ..rules.address_choice import is_address
from ..rules.remedies import DISASTERS_PAGE, Action, advise_verb
from ..rules.words import join_names, parse_stamp
from . import encryption
from .recovery_plan import describe_backup, describe_lost_images
from .volume_recovery import advise_mix, advise_skipped

LABEL = "swarm.cluster.restore"
PAUSED = "paused"
RESUMED = "resumed"
DEFAULT_PORT = 4789
DEFAULT_CERTIFICATE_SECONDS = 90 * 86400


class Progress(NamedTuple):
    """The value of LABEL. `backup` is the restored state backup, and `newest` the repository's newest at that time."""

    stage: str
    backup: str
    newest: str

    def __str__(self) -> str:
        return " ".join(self)


def read_progress(labels: Mapping[str, str]) -> Progress | None:
    """Return the progress of an unfinished restore, or None if there is none."""
    words = labels.get(LABEL, "").split()
    return Progress(*words) if len(words) == len(Progress._fields) else None


def describe_later_backups(newest: Snapshot, progress: Progress | None) -> list[str]:
    """Return evidence that the original cluster has run since the restore began.

    A paused cluster writes no state backup to the repository, so a new backup must be the original's."""
    if progress is None or progress.stage != PAUSED or newest["ID"] == progress.newest:
        return []
    return [
        f"it has made a state backup at {newest['Time'][:19]}Z, after this restore began. If that cluster was lost "
        "since, restore the newer backup on empty servers"
    ]


def find_foreign_hosts(hosts: Sequence[Json], node_ids: Sequence[str]) -> list[str]:
    """Return the hosts that are in a cluster, but are not among these nodes of an unfinished restore."""
    members = [host for host in hosts if host["local_state"] not in ("absent", "inactive")]
    ours = {*node_ids, ""} if node_ids else set()  # a host that still joins has no id
    return [host["name"] for host in members if host["node_id"] not in ours]


def choose_successors(old: Sequence[SavedHost], hosts: Sequence[Json]) -> dict[str, Json]:
    """Choose each old node's new host: by hostname, else by address, else the host that replaces the fewest nodes."""
    by_name, by_address = ({host[key]: host for host in hosts} for key in ("hostname", "address"))
    found = {node["ID"]: by_address[node["Address"]] for node in old if node["Address"] in by_address}
    found |= {node["ID"]: by_name[node["Hostname"]] for node in old if node["Hostname"] in by_name}
    for node in (it for it in old if it["ID"] not in found):
        burden = Counter(host["name"] for host in found.values())
        ranks = [(burden[host["name"]], host["manager"] != bool(node["Manager"])) for host in hosts]
        found[node["ID"]] = hosts[ranks.index(min(ranks))]
    return found


def make_plan(
    saved: Json,
    hosts: Sequence[Json],
    now: float,
    *,
    abandon: bool,
    trial: bool,
    signs: list[str],
    allow_mix: bool = False,
) -> Json:
    """Return the plan in the format that the module returns. `signs` say why the original cluster seems to run."""
    contents: SavedContents = saved["Contents"]
    heirs = choose_successors(contents["Hosts"], hosts)
    volumes = [_plan_volume(volume, heirs, now, allow_mix) for volume in contents["Volumes"]]
    backup = _summarize_backup(saved["Snapshot"], now)
    addresses = [host["address"] for host in hosts]
    return {
        **backup,
        "newest": saved["Newest"]["ID"],
        "cluster_id": contents["ClusterID"],
        "is_copy": contents["IsCopy"],
        "encrypted": contents["Encrypted"] or bool(encryption.select_public(addresses)),
        "variables": _derive_variables(contents),
        "successors": {node_id: host["hostname"] for node_id, host in heirs.items()},
        "volumes": volumes,
        "unknown_volumes": contents["UnknownVolumes"],
        "names": [name["Name"] for name in contents["Names"]],
        "lines": [
            f"Cluster {contents['ClusterID']} gets its state from {describe_backup(backup)}.",
            *_describe_hosts(contents["Hosts"], hosts, heirs),
            *map(_describe_volume, volumes),
            *_describe_sets(contents["Volumes"], allow_mix),
            *describe_unknown_volumes(contents["UnknownVolumes"]),
            *(
                f"Volumes that are newer than the state backup may be missing here: {why}"
                for why in contents["Unlisted"]
            ),
            *(
                f"Service {name} starts WITHOUT its {' and '.join(data)}."
                for name, data in _list_unmanaged_data(contents)
            ),
            *describe_lost_images(contents["Built"]),
            *_describe_access(contents, now),
            *_list_notes(contents, hosts, now),
            *_list_final_warnings(trial),
        ],
        "refusals": [
            *([] if trial else _explain_running_original(signs)),
            *([] if abandon else _list_losses(contents, volumes)),
        ],
    }


def _summarize_backup(snapshot: Snapshot | None, now: float) -> Json:
    if not snapshot:
        return {"backup": "", "time": "", "order": [], "age": 0}
    taken = parse_stamp(snapshot["Time"])
    order = [snapshot.get("Generation", 0), snapshot.get("Number", 0), snapshot["Time"]]
    return {"backup": snapshot["ID"], "time": snapshot["Time"], "order": order, "age": max(int(now - taken), 0)}


def _plan_volume(volume: SavedVolume, heirs: Mapping[str, Json], now: float, allow_mix: bool) -> Json:
    snapshot, problem = volume.get("Snapshot"), volume["Problem"]
    if not allow_mix:
        snapshot, problem = volume.get("InSet", snapshot), problem or advise_mix(volume.get("Mix", ""))
    is_dump = bool(snapshot and snapshot["Dump"])
    return {
        **_summarize_backup(snapshot, now),
        "name": volume["Name"],
        "node_id": volume["NodeID"],
        "host": heirs.get(volume["NodeID"], {}).get("hostname", ""),
        "problem": "its backup is a dump, which you must load manually" if is_dump else problem,
    }


def _derive_variables(contents: SavedContents) -> Json:
    """Return the inventory variables whose defaults would contradict the restored state."""
    variables: Json = {}
    if contents["DataPathPort"] not in (0, DEFAULT_PORT):
        variables["swarm_cluster_settings"] = {"data_path_port": contents["DataPathPort"]}
    if contents["CertificateSeconds"] not in (0, DEFAULT_CERTIFICATE_SECONDS):
        variables["swarm_certificates_expiry"] = f"{contents['CertificateSeconds']}s"
    return variables


def _describe_hosts(old: Sequence[SavedHost], hosts: Sequence[Json], heirs: Mapping[str, Json]) -> Iterator[str]:
    for host in hosts:
        names = [node["Hostname"] for node in old if heirs[node["ID"]] is host]
        former = join_names(names, len(names))
        role = "manager" if host["manager"] else "worker"
        yield f"{host['hostname']} ({host['address']}) becomes a {role}{former and f' in the place of {former}'}."


def _describe_volume(volume: Json) -> str:
    if volume["problem"]:
        return f"Volume {volume['name']} is NOT restored: {volume['problem']}. Its tasks keep waiting."
    return f"Volume {volume['name']} gets {describe_backup(volume)}."


def _describe_sets(volumes: Sequence[SavedVolume], allow_mix: bool) -> Iterator[str]:
    for volume in volumes:
        yield from (f"Warning: volume {volume['Name']}: {text}." for text in volume.get("Warnings", ()))
        if allow_mix and (volume.get("Mix") or volume.get("Note")):
            yield (
                f"Warning: volume {volume['Name']} and the volumes that are backed up with it get data of "
                f"different times."
            )
        elif volume.get("Note"):
            yield f"Warning: volume {volume['Name']}: {advise_skipped(volume['Note'])}."


def describe_unknown_volumes(names: Sequence[str]) -> list[str]:
    """Return lines about volumes that exist only in the repository.

    Their passwords are not in the state, so they cannot be read. They do not block the restore, because the repository
    of a removed volume is never deleted."""
    if not names:
        return []
    name = names[0] if len(names) == 1 else "VOLUME"
    return [
        *(f"Volume {it} is NOT restored: it has backups, but was created after the state backup or removed before it."
          for it in names),
        "  A deployment starts such a volume EMPTY. To get its data back, deploy with its former backup password, and "
        "run these commands before clients write to it:",
        f"    {advise_verb(f'volume backup {name}')} and {advise_verb('offsite sync')}, if its repository is cluster",
        f"    {advise_verb(f'volume backups {name}')}",
        f"    {advise_verb(f'volume restore {name} ID')}, with the newest backup that is marked as earlier data",
    ]  # fmt: skip


def _list_unmanaged_data(contents: SavedContents) -> list[tuple[str, list[str]]]:
    return sorted(contents["Unmanaged"].items())


def _describe_access(contents: SavedContents, now: float) -> Iterator[str]:
    """Yield who can log in to the restored cluster. The backup does not know of later removals."""
    present = datetime.datetime.fromtimestamp(now, datetime.UTC).isoformat()
    keys = [key for key in contents["AccessKeys"] if not "" < key.get("ExpiresAt", "") <= present]
    for key in keys:
        grant = key["Grant"]
        rights = ", ".join([*grant.get("Stacks", ()), *grant.get("Allow", ())])
        yield f"Access key {key['Name']} can log in, with the role {grant.get('Role', 'view')} for {rights}."
    if keys:
        yield f"  If you removed a key after the state backup, remove it again: {advise_verb('access rm NAME')}"
    if contents["PageTokens"]:
        yield f"These tokens of the web page are valid: {', '.join(contents['PageTokens'])}."


def _list_notes(contents: SavedContents, hosts: Sequence[Json], now: float) -> Iterator[str]:
    floating = {host["floating"].partition("/")[0] for host in hosts}
    for address in (it for it in contents["Floating"] if it.partition("/")[0] not in floating):
        yield f"The floating address {address} is not kept. To keep it, add {Action.ROUTER_ADDRESS(address)}"
    if contents["Names"] and not any(host["router"] for host in hosts):
        yield "No new host is a router, so no site is served."
    for name in (it for it in contents["Names"] if 0 < it["NotAfter"] < now):
        yield (
            f"The certificate of {name['Name']} has expired. See {advise_verb('route ls')} afterwards for its renewal."
        )
    for host in hosts:
        for subnet in (it for it in contents["Subnets"] if _is_in_subnet(host["address"], it)):
            yield f"{host['hostname']} has an address in {subnet}, which a network of the cluster uses too."
    if contents["Autolock"]:
        yield f"Autolock stays on, with the key of the backup's time. {Action.DOCKER('swarm unlock-key')} shows it."


def _is_in_subnet(address: str, subnet: str) -> bool:
    return is_address(address) and ipaddress.ip_address(address) in ipaddress.ip_network(subnet, strict=False)


def _list_final_warnings(trial: bool) -> list[str]:
    if trial:
        return [
            "This is a trial: the cluster writes to no repository outside of its hosts.",
            "Its services and scheduled jobs DO run, with their real secrets. "
            "They can send mail and call external services.",
        ]
    return ["All changes after each backup are lost. The old hosts must stay switched off."]


def _explain_running_original(signs: list[str]) -> list[str]:
    advice = (
        "A second cluster would mix its backups with those of the original. If the original is lost, "
        "switch its hosts off. "
        f"To test a restore while the original runs, add {Action.TRIAL()}"
    )
    return [*(f"the original cluster still runs: {sign}" for sign in signs), advice] if signs else []


def _list_losses(contents: SavedContents, volumes: Sequence[Json]) -> list[str]:
    found = [f"volume {it['name']} cannot be restored: {it['problem']}" for it in volumes if it["problem"]]
    found += [
        f"service {name} would start without its {' and '.join(data)}" for name, data in _list_unmanaged_data(contents)
    ]
    advice = f"To continue without this data, add {Action.ABANDON_VOLUMES()}. See {DISASTERS_PAGE}."
    return [*found, advice] if found else []


def describe_dns_changes(found: Mapping[str, Sequence[str]], hosts: Sequence[Json]) -> list[str]:
    """Return a line for each name that must change in DNS. `found` has the names' current addresses."""
    routers = [host for host in hosts if host["router"]]
    floating = sorted({host["floating"].partition("/")[0] for host in routers} - {""})
    reached = [host["reached"] if is_address(host["reached"]) else host["address"] for host in routers]
    right = {*floating, *reached, *(host["address"] for host in routers)}
    if not routers:
        return []
    wrong = {name: addresses for name, addresses in found.items() if not addresses or not right.issuperset(addresses)}
    return [
        f"Point {name} to {', '.join(floating or reached)} in DNS or at your load balancer; "
        f"it now has {', '.join(addresses) or 'no address'}."
        for name, addresses in wrong.items()
    ]
