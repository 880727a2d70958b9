"""The clusters that this machine remembers. Every verb reads them, so this file loads neither YAML nor Ansible.

    ~/.config/swarm/current                        the name of the current cluster
    ~/.config/swarm/clusters/NAME/inventory.yml    an Ansible inventory, which users may edit
    ~/.config/swarm/clusters/NAME/managers         the managers' addresses, which the host verbs copy from it

A folder without `managers` belongs to a `swarm init` that has not finished.
"""

from __future__ import annotations

import os
import re
import shutil
import tempfile
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from ..api.errors import ClientError, convert_error

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}")


@dataclass(frozen=True)
class Cluster:
    """A remembered cluster. Each manager is `ssh://[USER@]HOST[:PORT]`."""

    name: str
    inventory: Path
    managers: tuple[str, ...]


def find_config_folder() -> Path:
    """Return the folder of the command's configuration."""
    return Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config").absolute() / "swarm"


def load_cluster(name: str) -> Cluster:
    """Return the cluster that is stored under a name. It has no managers if it is new or unfinished."""
    if not _NAME.fullmatch(name):
        raise ClientError(
            f"{name!r} is not a valid cluster name: use up to 63 letters, digits, dots, dashes and underscores"
        )
    folder = find_config_folder() / "clusters" / name
    return Cluster(name, folder / "inventory.yml", tuple(_read_file(folder / "managers").split()))


def list_names() -> list[str]:
    """Return the names of all clusters, also of unfinished ones."""
    folders = find_config_folder().glob("clusters/*")
    found = (folder.name for folder in folders if os.path.lexists(folder / "inventory.yml"))
    return sorted(filter(_NAME.fullmatch, found))


def read_current_name() -> str:
    """Return the name of the current cluster, or ""."""
    return _read_file(find_config_folder() / "current").strip()


def find_cluster(name: str) -> Cluster:
    """Return the named cluster, which must be set up. Raises ClientError."""
    cluster = load_cluster(name)
    if cluster.managers:
        return cluster
    if cluster.inventory.exists():
        raise ClientError(f"the cluster {name} is not set up yet; finish it with `swarm init --cluster {name}`")
    raise ClientError(f"there is no cluster {name}; `swarm cluster ls` lists them, and `swarm init` creates one")


def store_managers(cluster: Cluster, managers: Iterable[str]) -> None:
    """Store the addresses of a cluster's managers."""
    write_file(cluster.inventory.with_name("managers"), "".join(f"{manager}\n" for manager in managers))


def set_current_cluster(name: str) -> None:
    """Select the current cluster. "" clears the selection."""
    write_file(find_config_folder() / "current", f"{name}\n")


def write_file(path: Path, text: str) -> None:
    """Replace a file atomically. Its mode and symbolic links to it are preserved."""
    with convert_error(OSError, f"cannot write {path}"):
        path = path.resolve()
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with tempfile.NamedTemporaryFile("w", encoding="utf-8", dir=path.parent, prefix=".", delete=False) as file:
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
        if path.exists():
            shutil.copymode(path, file.name)
        os.replace(file.name, path)


def _read_file(path: Path) -> str:
    try:
        return path.read_text(encoding="utf-8", errors="replace")
    except (FileNotFoundError, NotADirectoryError):
        return ""
    except OSError as error:
        raise ClientError(f"cannot read {path}: {error.strerror}") from None
