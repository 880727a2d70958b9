"""Finds the settings that trust the addresses of Compose's networks, but not those of the stack. No I/O.

A finding quotes neither the text nor the range in it, because either may be a secret's.
"""

from __future__ import annotations

import os
import posixpath
from collections.abc import Iterable, Iterator
from ipaddress import IPv4Network
from typing import NamedTuple
from urllib.parse import quote

from ...api.parts import container_of, file_name_of, volume_options_of
from ...api.schema import ServiceSpec
from ...rules.address_ranges import decode_text, find_ranges
from ...rules.findings import Finding, Kind, Severity
from ...rules.subnets import WIDEST
from ...rules.words import join_names
from ..changes import CreateBlob, Plan
from ..data.project_folders import PATH, escape_controls, read_mount_labels
from ..desired import Desired, parse_environment
from ..state import State, VolumeFiles, list_mounts

SUBNET = Kind(
    "subnet",
    Severity.CONSENT,
    "`SERVICE.NAME` or `SERVICE:PATH`",
    "A variable, a label, a command or a file names addresses of Compose's networks, but not those of the stack. "
    "Outside of a move it is a warning.",
)
_DOCKER_POOLS = tuple(f"172.{number}.0.0/16" for number in range(17, 31))
"""Docker goes on with 172.31.0.0/16 and 192.168.0.0/16, but those are more often the network of AWS or of a LAN."""


class _Text(NamedTuple):
    subject: str
    description: str
    ranges: list[str]


class _Network(NamedTuple):
    now: list[IPv4Network]  # from which tasks get their addresses
    ever: list[IPv4Network]  # also after `swarm down`
    is_fixed: bool


def check_subnets(desired: Desired, state: State, plan: Plan) -> Iterator[Finding]:
    """Yield each new or changed text that would no longer match the addresses of its service's peers."""
    is_move = state.compose_subnets is not None
    networks = _list_networks(desired, state)
    kept = [subnet for it in networks.values() if it.is_fixed for subnet in it.now]
    left = _parse_ranges(_DOCKER_POOLS if state.compose_subnets is None else state.compose_subnets)
    left = [it for it in left if it not in kept]
    blobs = {(it.kind, it.name): it.wanted.data for it in plan.changes if isinstance(it, CreateBlob)}
    for short, change in plan.services.items():
        joined = [networks[it["name"]] for it in desired.services[short]["networks"] if it["name"] in networks]
        before = None if is_move else state.find_last_spec(short)
        texts = [*_list_settings(short, change.spec, before), *_list_files(short, change.spec, blobs)]
        texts += _list_folder_files(short, change.spec, before, desired, state)
        for text in texts:
            ranges = _parse_ranges(text.ranges)
            lost = [it for it in left if any(_trusts(one, it, kept) for one in ranges)]
            missing = sorted({str(subnet) for it in joined if not _covers(ranges, it.now) for subnet in it.ever})
            if lost and missing:
                finding = _describe_text(short, text, list(map(str, lost)) if is_move else [], missing)
                yield finding if is_move else finding.to_warning()


def _parse_ranges(texts: Iterable[str]) -> list[IPv4Network]:
    """Return the valid IPv4 ranges."""
    return sorted({IPv4Network(it) for text in texts for it in find_ranges(text)})


def _covers(ranges: list[IPv4Network], subnets: list[IPv4Network]) -> bool:
    return all(any(subnet.subnet_of(it) for it in ranges) for subnet in subnets)


def _trusts(written: IPv4Network, subnet: IPv4Network, kept: list[IPv4Network]) -> bool:
    return written.prefixlen >= WIDEST and written.overlaps(subnet) and not _covers(kept, [written])


def _list_networks(desired: Desired, state: State) -> dict[str, _Network]:
    """Return the stack's networks by name."""
    found = {}
    for network in desired.networks.values():
        configs = state.networks.get(network["name"], {}).get("IPAM", {}).get("Config") or ()
        present = _parse_ranges(it.get("Subnet") or "" for it in configs)
        stated = _parse_ranges(it["subnet"] or "" for it in network.get("subnets", ()))
        fixed, pools = present if network["external"] else stated, _parse_ranges(state.pools)
        found[network["name"]] = _Network(present or fixed or pools, fixed or pools, bool(fixed))
    return found


def _describe_text(short: str, text: _Text, lost: list[str], missing: list[str]) -> Finding:
    old = f"Compose's network {join_names(lost)}" if lost else "the range of Compose's networks"
    fact = f"{text.description} of service {short} has addresses in {old}, but the stack's are in {join_names(missing)}"
    remedy = (
        f"If it says whom to trust, add {', '.join(missing)}. If other machines are in that range too, give the "
        "network a small subnet under `ipam`, and add only that; IPv6 clients can appear with a host's address. If it "
        "names a container, use the service's name."
    )
    return Finding(SUBNET, text.subject, fact, remedy)


def _list_settings(short: str, spec: ServiceSpec, before: ServiceSpec | None) -> Iterator[_Text]:
    container, former = container_of(spec), container_of(before)
    old = parse_environment(former.get("Env"))
    for name, value in parse_environment(container.get("Env")).items():
        if old.get(name) != value:
            yield _Text(f"{short}.{name}", f"the variable {name}", find_ranges(value))
    for name, value in (container.get("Labels") or {}).items():
        if (former.get("Labels") or {}).get(name) != value:
            yield _Text(f"{short}.{name}", f"the label {name}", find_ranges(value))
    if (words := container.get("Args")) and words != former.get("Args"):
        yield _Text(f"{short}.command", "the command", find_ranges("\n".join(words)))


def _list_files(short: str, spec: ServiceSpec, new_blobs: dict[tuple[str, str], bytes]) -> Iterator[_Text]:
    secrets = [("secret", it["SecretName"], file_name_of(it)) for it in container_of(spec).get("Secrets") or ()]
    configs = [("config", it["ConfigName"], file_name_of(it)) for it in container_of(spec).get("Configs") or ()]
    for kind, name, file in (*secrets, *configs):
        if data := new_blobs.get((kind, name)):
            path = posixpath.join("/run/secrets" if kind == "secret" else "/", file)
            yield _Text(f"{short}:{path}", f"the file {path}", find_ranges(decode_text(data)))


def _list_folder_files(
    short: str, spec: ServiceSpec, before: ServiceSpec | None, desired: Desired, state: State
) -> Iterator[_Text]:
    """Yield the files of a folder that is new to the service. Only a merged folder tells which files change later."""
    known = {read_mount_labels(it).get(PATH) for it in list_mounts(before)}
    for mount in list_mounts(spec):
        folder, part = read_mount_labels(mount).get(PATH, ""), volume_options_of(mount).get("Subpath") or "."
        changed = state.volume_files.get(mount.get("Source", ""), VolumeFiles()).changed
        for path, ranges in desired.folder_ranges.get(folder, {}).items():
            inside = posixpath.relpath(path, part)
            if not inside.startswith("../") and (folder not in known or quote(os.fsencode(path)) in changed):
                target = escape_controls(posixpath.normpath(posixpath.join(mount["Target"], inside)))
                yield _Text(f"{short}:{target}", f"the file {target}", ranges)
