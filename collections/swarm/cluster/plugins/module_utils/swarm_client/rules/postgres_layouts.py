"""Where the images of PostgreSQL keep their data, and where they look for older data. No I/O.

The official image opens PGDATA. Two others decide in their entrypoints:

* pgautoupgrade (postgres-docker-entrypoint.sh) upgrades older data in PGDATA. With the default PGDATA of version 18 or
  later, it also takes data from HOME, and version 19 takes the default folder of version 18.
* Immich (immich-docker-entrypoint.sh) moves that default into a mount at HOME/data, and opens a folder that is named
  after its version if PGDATA has no database. Its tags with "-upgrade" convert the data in any usual folder.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

HOME = "/var/lib/postgresql"
NEW_LAYOUT = 18
_USUAL_FOLDER = re.compile(rf"{HOME}((/data)?|/[0-9]{{2}}/docker)(/[0-9]{{2}})?")


def name_default_folder(major: str) -> str:
    return f"{HOME}/{major}/docker" if float(major) >= NEW_LAYOUT else f"{HOME}/data"


def has_new_layout(major: str, folder: str) -> bool:
    """Return whether the folder is the default of version 18 or later."""
    return major.isdecimal() and int(major) >= NEW_LAYOUT and folder == name_default_folder(major)


def is_usual_folder(path: str) -> bool:
    """Return whether some image may take its data from this path of a container, whatever PGDATA says."""
    return bool(_USUAL_FOLDER.fullmatch(path))


def is_immich(reference: str, of_image: Mapping[str, str]) -> bool:
    """`of_image` are the image's variables. They also tell a copy or a derived image."""
    return "immich-app/postgres:" in reference or "DB_STORAGE_TYPE" in of_image


def list_immich_folders(major: str, folder: str, targets: Collection[str]) -> list[str]:
    """Return the folders that Immich's image tries in turn. If none has a database, it creates one in the first.
    `folder` is PGDATA, and `targets` are those of the mounts."""
    if has_new_layout(major, folder) and f"{HOME}/data" in targets:
        folder = f"{HOME}/data/{major}"
    return [folder, f"{folder}/{major}", f"{HOME}/data/{major}", f"{HOME}/{major}"]


def list_immich_sources(major: str, former_folder: str) -> list[str]:
    """Return the folders whose data Immich's tags with "-upgrade" convert. `former_folder` is PGDATAOLD."""
    if former_folder:
        return [former_folder]
    versions = [str(number) for number in range(10, int(float(major)))]
    parents = [HOME, f"{HOME}/data", *(f"{HOME}/{version}/docker" for version in versions)]
    return [*parents, *(f"{parent}/{version}" for parent in parents for version in versions)]


def list_pgautoupgrade_sources(major: str, folder: str) -> list[str]:
    """Return the folders whose data pgautoupgrade converts, in the order of its choice."""
    if not has_new_layout(major, folder):
        return [folder]
    return [name_default_folder("18"), HOME, folder] if major == "19" else [HOME, folder]
