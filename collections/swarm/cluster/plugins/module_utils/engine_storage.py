# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Predicts whether the engine's next start will use another image store or data root than the running engine does.

Such a start hides all containers and images. With live-restore the containers keep running, so their programs can be
started a second time on the same data. The choice of the store follows moby's daemon/image_store_choice.go.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from typing import Any

from .supported import number

DEFAULT_ROOT = "/var/lib/docker"
SNAPSHOTTER = "containerd-snapshotter"
FIRST_WITH_SNAPSHOTTER, SNAPSHOTTER_BY_DEFAULT = 24, 29  # major versions of the engine
CLASSIC_DRIVERS = ("overlay2", "fuse-overlayfs", "btrfs", "zfs", "vfs")
HOLDERS = ("/swarm-volumes-holder-", "/swarm-content-holder-")
"""How the names begin of the agent's containers that only sleep."""

Options = Mapping[str, Any]


def list_switches(info: Options, before: Options, after: Options, version: str = "") -> list[str]:
    """Describe what a start with the options `after`, and with this `version`, changes about the engine's storage.

    `info` describes the running engine, and `before` has the present options. An option that both lack may come from
    elsewhere, so it changes nothing."""
    if not info.get("Driver"):
        return []
    switches = [*_compare_root(info, before, after), *_compare_store(info, before, after, version)]
    for key in ("containerd", "containerd-namespace"):
        if before.get(key) != after.get(key):
            switches.append(f"{key} from {before.get(key) or 'the default'} to {after.get(key) or 'the default'}")
    return switches


def list_endangered(containers: Iterable[Options]) -> list[str]:
    """Return the names of the listed containers that run somebody's program."""
    names = [(container.get("Names") or [container["Id"][:12]])[0] for container in containers]
    return sorted(name.lstrip("/") for name in names if not name.startswith(HOLDERS))


def _compare_root(info: Options, before: Options, after: Options) -> Iterable[str]:
    is_remapped = "name=userns" in (info.get("SecurityOptions") or ())
    root = os.path.dirname(info["DockerRootDir"]) if is_remapped else info["DockerRootDir"]  # ROOT/UID.GID
    wanted = after.get("data-root") or (DEFAULT_ROOT if before.get("data-root") else root)
    if os.path.realpath(wanted) != os.path.realpath(root):
        yield f"the data root from {root} to {wanted}"
    remap = after.get("userns-remap")
    if remap != before.get("userns-remap") or (remap and not is_remapped):
        yield "userns-remap, which gives it another data root"


def _compare_store(info: Options, before: Options, after: Options, version: str) -> Iterable[str]:
    uses_containerd = any("io.containerd.snapshotter" in str(row) for row in info.get("DriverStatus") or ())
    driver = after.get("storage-driver")
    if _will_use_containerd(info, before, after, version, uses_containerd=uses_containerd) != uses_containerd:
        yield f"the image store from {'containerd to classic' if uses_containerd else 'classic to containerd'}"
    elif driver and driver != info["Driver"]:
        yield f"the storage driver from {info['Driver']} to {driver}"


def _will_use_containerd(
    info: Options, before: Options, after: Options, version: str, *, uses_containerd: bool
) -> bool:
    running_major = number(info.get("ServerVersion") or "0")[0]
    major = number(version)[0] if version else running_major
    was_chosen, chosen = ((options.get("features") or {}).get(SNAPSHOTTER) for options in (before, after))
    if major < FIRST_WITH_SNAPSHOTTER:
        return False
    if chosen is not None:
        return bool(chosen)
    if major < SNAPSHOTTER_BY_DEFAULT:
        return uses_containerd and not was_chosen and running_major < SNAPSHOTTER_BY_DEFAULT
    return uses_containerd and not (was_chosen and _has_classic_layers(info["DockerRootDir"]))


def _has_classic_layers(root: str) -> bool:
    folders = [os.path.join(root, driver) for driver in CLASSIC_DRIVERS]
    return any(os.path.isdir(folder) and os.listdir(folder) for folder in folders)
