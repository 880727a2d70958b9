"""Translates a service's `volumes` and `tmpfs`. local_paths.py does that for the paths of the user's machine."""

from __future__ import annotations

import os
from collections.abc import Iterator

from ..api.answers import Json
from ..deploy.desired import StrayPath
from ..resources.service_values import octal
from ..rules.values import size
from .folder_kinds import is_local
from .local_paths import LocalPaths
from .nodes import Node
from .objects import Objects
from .project import Project

_ON_EVERY_HOST = ("/etc/localtime", "/etc/timezone", "/etc/ssl/certs", "/lib/modules", "/usr/share/zoneinfo")
_RECURSIVE = {
    "disabled": "non_recursive",
    "writable": "read_only_non_recursive",
    "readonly": "read_only_force_recursive",
}
_PARSERS = {"size": size, "mode": octal}


def translate_mounts(service: Node, objects: Objects, local: LocalPaths) -> tuple[list[Json], list[Json]]:
    """Return a service's mounts, and its references to the configs that carry local files."""
    mounts: list[Json] = []
    configs: list[Json] = []
    for item in service["volumes"]:
        with objects.findings.collect_errors():
            if not item["target"]:
                raise item.make_error("the entry needs a target")
            if is_local(item, objects.project):
                own, files = local.translate(item, service)
                mounts += own
                configs += files
            else:
                mounts.append(_translate_mount(item, objects))
    for item in service["tmpfs"]:
        try:
            mounts.append(_parse_tmpfs(item.value))
        except ValueError as error:
            objects.findings.refuse(item, str(error))
    return mounts, configs


def find_stray_paths(short: str, service: Node, project: Project) -> Iterator[StrayPath]:
    """Yield the mounts whose $PWD path is outside the project's folder. Only a deployment knows if they are new."""
    for item in (it for it in service["volumes"] if it.get("type") == "bind" and not is_local(it, project)):
        if base := item.pwd_base or item["source"].pwd_base:
            relative = os.path.relpath(item.get("source"), base)
            relative = relative if relative.partition("/")[0] in (".", "..") else f"./{relative}"
            yield StrayPath(service=short, source=item.get("source"), relative=relative, place=item.locate_message(""))


def is_tied_to_host(mount: Json) -> bool:
    """Return whether a mount's content exists on one host only."""
    if mount["type"] == "bind":
        return mount["source"] not in _ON_EVERY_HOST
    driver = mount.get("driver_config") or {}
    options = driver.get("options") or {}
    is_here = (driver.get("name") or "local") == "local" and options.get("type", "none") in ("none", "ext4", "xfs")
    return mount["type"] == "volume" and bool(mount.get("source")) and is_here


def is_plain_volume(mount: Json) -> bool:
    """Return whether a mount is a named volume that the cluster can manage."""
    driver = mount.get("driver_config") or {}
    is_plain = (driver.get("name") or "local") == "local" and not driver.get("options")
    return mount["type"] == "volume" and bool(mount.get("source")) and is_plain


def _translate_mount(item: Node, objects: Objects) -> Json:
    kind, bind, volume, tmpfs = item.get("type", "volume"), item["bind"], item["volume"], item["tmpfs"]
    if kind in ("npipe", "image") and not objects.stack_file:
        raise item["type"].make_error(f"a service cannot have a mount of type {kind}; use a volume, or COPY the files")
    if kind == "bind" and not item["source"]:
        raise item.make_error("a bind mount needs a source")
    entry = {
        "type": kind,
        "source": item.get("source"),
        "target": item.get("target"),
        "readonly": item.get("read_only"),
        "consistency": item.get("consistency"),
        "propagation": bind.get("propagation"),
        "create_mountpoint": bind.get(
            "create_host_path", kind == "bind" and bool(item.text) and not objects.stack_file
        ),
        _RECURSIVE.get(bind.get("recursive"), "non_recursive"): bind.get("recursive") in _RECURSIVE,
        "no_copy": volume.get("nocopy"),
        "subpath": volume.get("subpath"),
        "tmpfs_size": tmpfs["size"] and str(tmpfs.get("size")),
        "tmpfs_mode": tmpfs["mode"] and f"{tmpfs.get('mode'):o}",
    }
    if kind == "volume" and item["source"]:
        declared = objects.find_declaration("volumes", item.get("source"), item)
        entry["source"] = objects.resolve_name(item.get("source"), declared)
        if not declared["external"]:
            entry["labels"] = {**objects.make_labels(volume["labels"]), **objects.make_labels(declared["labels"])}
        if not declared["external"] and (declared["driver"] or declared["driver_opts"]):
            entry["driver_config"] = {"name": declared.get("driver"), "options": declared.get("driver_opts")}
    return {key: value for key, value in entry.items() if value}


def _parse_tmpfs(text: str) -> Json:
    """Parse TARGET[:OPTION,…]. Raises ValueError."""
    target, _colon, options = text.partition(":")
    entry: Json = {"type": "tmpfs", "target": target}
    for option in filter(None, options.split(",")):
        name, _sign, value = option.partition("=")
        # The API's fields hold no percentage, and take 0 for "unset".
        if name in _PARSERS and value.strip("0") and not value.endswith("%"):
            _PARSERS[name](value)
            entry[f"tmpfs_{name}"] = value
        elif name in ("ro", "rw"):
            entry["readonly"] = name == "ro"
        else:
            entry.setdefault("tmpfs_options", []).append(option)
    return entry
