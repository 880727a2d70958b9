"""Decides whether a changed PostgreSQL service would still open its database. No I/O.

The official image, and each image that is built on it, names its version in PG_MAJOR and its data folder in PGDATA.
It creates an empty database if that folder has no file PG_VERSION, and exits if the file names another version.
rules/postgres_layouts.py has the images that differ.

Indexes keep text in the order of the image's C library, and miss rows under another order. The variable PG_VERSION
tells the library: it is 17.9 on Alpine, and 17.9-1.pgdg13+1 on Debian 13.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from ...api.parts import container_of, volume_options_of
from ...api.schema import ServiceSpec
from ...rules import postgres_layouts as layouts
from ...rules.folders import clean_path, is_inside
from ...rules.postgres_layouts import HOME
from ..desired import parse_environment
from ..state import SERVICE_NAME, SLOT, list_mounts
from .kept_folders import name_kept_volume

_MAJOR = re.compile(r"[0-9]{1,3}(\.[0-9])?")
_KNOWN_TAG = re.compile(
    r"(?:docker\.io/)?(?:(?:library/)?postgres:|postgis/postgis:|pgvector/pgvector:(?:[0-9.]+-)?pg)"
    r"([1-9][0-9]|9\.[0-6])(?![0-9])"
)
_MAJOR_IN_PATH = re.compile(r"/usr/lib/postgresql/([0-9.]+)/bin")  # the folder of Debian's and Ubuntu's packages
_DEBIAN_IN_VERSION = re.compile(r"\.pgdg([89]|[1-7][0-9])0?\+")  # up to Debian 12, also with a zero: pgdg120
_NEW_ORDER = 10  # this Debian brought glibc 2.28, which changed the order even of ASCII text

ReadVolume = Callable[[str], "dict[str, str] | None"]
"""Returns the version of each data folder in a volume by its path, or None if the volume cannot be read."""


@dataclass(frozen=True)
class ImageFacts:
    """An image's variables as NAME=VALUE, and the folders that it declares with VOLUME."""

    variables: Sequence[str] = ()
    folders: Sequence[str] = ()
    is_guess: bool = False


@dataclass(frozen=True)
class Library:
    """An image's C library. `debian` is the release that it comes from, if that is known."""

    name: str
    debian: int | None = None

    def __str__(self) -> str:
        return f"Debian {self.debian}" if self.debian else self.name


_MUSL, _GLIBC = Library("Alpine"), Library("Debian or Ubuntu")


@dataclass(frozen=True)
class Place:
    """A folder that outlasts a task. Without a volume, it is a path of the host."""

    volume: str
    path: str

    def __str__(self) -> str:
        if not self.volume:
            return f"the host's folder {self.path}"
        return f"volume {self.volume}" if self.path == "/" else f"folder {self.path[1:]} of volume {self.volume}"


@dataclass(frozen=True)
class Server:
    """What one spec runs. `place` is where its data folder really is; None if that goes with the task."""

    major: str
    folder: str
    place: Place | None
    upgrades_from: tuple[Place, ...]  # the image converts older data there
    has_own_command: bool  # it may be a client, such as a loop around pg_dump
    library: Library | None
    also_opens: tuple[Place, ...] = ()  # the image tries these if `place` has no database
    replaces_data: bool = False  # before an upgrade from elsewhere, it empties `place`


def guess_image(reference: str) -> ImageFacts | None:
    """Return what the tag of a well-known image says, for one that no host can describe."""
    if not (found := _KNOWN_TAG.match(reference)):
        return None
    major = found[1]
    if float(major) >= layouts.NEW_LAYOUT:
        return ImageFacts([f"PG_MAJOR={major}", f"PGDATA={HOME}/{major}/docker"], [HOME], is_guess=True)
    return ImageFacts([f"PG_MAJOR={major}", f"PGDATA={HOME}/data"], [f"{HOME}/data"], is_guess=True)


def _identify_library(variables: dict[str, str], reference: str) -> Library | None:
    version = variables.get("PG_VERSION", "")
    if debian := _DEBIAN_IN_VERSION.search(version):
        return Library(_GLIBC.name, int(debian[1]))
    if _MAJOR_IN_PATH.search(variables.get("PATH", "")):
        return _GLIBC
    if version and "-" not in version:
        return _MUSL
    if _KNOWN_TAG.match(reference):  # no host has the image, or its agent does not report these variables
        return _MUSL if "alpine" in reference else _GLIBC
    return None


def locate_mounts(spec: ServiceSpec) -> dict[str, Place | None]:
    """Return the first replica's mounts by target. One that keeps no write has no place."""
    places: dict[str, Place | None] = {}
    for mount in list_mounts(spec):
        source = SERVICE_NAME.sub(spec["Name"], SLOT.sub("1", mount.get("Source", "")))
        kind = mount.get("Type") if source and not mount.get("ReadOnly") else None
        place = None
        if kind == "volume":
            place = Place(source, clean_path(volume_options_of(mount).get("Subpath") or ""))
        elif kind == "bind":
            place = Place("", clean_path(source))
        places[clean_path(mount["Target"])] = place
    return places


def describe_server(spec: ServiceSpec, image: ImageFacts, will_keep_folders: bool = False) -> Server | None:
    """Return None unless the image is PostgreSQL. With `will_keep_folders`, the spec does not have the mounts for the
    image's VOLUMEs yet, because the image must be pulled first."""
    container, of_image = container_of(spec), parse_environment(image.variables)
    in_path = _MAJOR_IN_PATH.search(of_image.get("PATH", ""))  # timescaledb-ha has no PG_MAJOR
    major = of_image.get("PG_MAJOR") or (in_path[1] if in_path else "")
    variables, reference = parse_environment(container.get("Env")), container["Image"]
    folder = variables.get("PGDATA") or of_image.get("PGDATA")
    if not folder or not _MAJOR.fullmatch(major):
        return None
    folder, mounts = clean_path(folder), locate_mounts(spec)
    for declared in map(clean_path, image.folders):  # a VOLUME hides a mount at the folder above it
        kept = Place(name_kept_volume(spec["Name"], declared, "1"), "/")
        mounts.setdefault(declared, kept if will_keep_folders else None)
    is_pgautoupgrade = "PGTARGET" in of_image
    sources = layouts.list_pgautoupgrade_sources(major, folder) if is_pgautoupgrade else []
    others: list[str] = []
    if layouts.is_immich(reference, of_image):
        folder, *others = layouts.list_immich_folders(major, folder, mounts)
        if reference.partition("@")[0].endswith("-upgrade"):
            sources = [it for it in layouts.list_immich_sources(major, variables.get("PGDATAOLD", "")) if it != folder]
    place = _locate_folder(folder, mounts)
    # Both images upgrade only within one volume.
    upgrades_from = tuple(it for it in _locate_folders(sources, mounts) if place and it.volume == place.volume)
    program = (container.get("Args") or ["postgres"])[0]
    has_own_command = bool(container.get("Command")) or not (program == "postgres" or program.startswith("-"))
    library, also_opens = _identify_library(of_image, reference), _locate_folders(others, mounts)
    return Server(major, folder, place, upgrades_from, has_own_command, library, also_opens, is_pgautoupgrade)


def _locate_folder(folder: str, mounts: dict[str, Place | None]) -> Place | None:
    """Return where a folder of the container really is; None if it goes with the task."""
    target = max((it for it in mounts if is_inside(folder, it)), key=len, default="")
    mounted = mounts.get(target)
    return mounted and Place(mounted.volume, clean_path(mounted.path + folder.removeprefix(target)))


def _locate_folders(folders: list[str], mounts: dict[str, Place | None]) -> tuple[Place, ...]:
    return tuple(filter(None, (_locate_folder(clean_path(folder), mounts) for folder in folders)))


def _settle_place(server: Server, read_volume: ReadVolume) -> Server:
    """Return the server with the place that its image would choose, given the data."""
    for place in (server.place, *server.also_opens) if server.also_opens else ():
        if place and place.path in (read_volume(place.volume) or {}):
            return replace(server, place=place)
    return server


def find_databases(
    old: Server | None, new: Server, specs: list[ServiceSpec], read_volume: ReadVolume
) -> dict[Place, str]:
    """Return the versions of the databases that the service has or would get. `specs` are those of both servers."""
    places = [old.place if old else None, new.place]
    for spec in specs:
        places += [place for target, place in locate_mounts(spec).items() if is_inside(target, HOME)]
    found = {}
    for volume in dict.fromkeys(place.volume for place in places if place):
        folders = read_volume(volume)
        found.update({Place(volume, path): version for path, version in (folders or {}).items()})
        if folders is None and old and old.place and old.place.volume == volume and not old.has_own_command:
            found[old.place] = old.major  # only the deployed spec can tell
    return found


def _describe_replacement(server: Server, read_volume: ReadVolume) -> str:
    """Say which database the image would delete in order to upgrade an older one that was left beside it, or ""."""
    if not server.replaces_data or server.place is None or len(server.upgrades_from) < 2:
        return ""
    versions = read_volume(server.place.volume) or {}
    source = next((it for it in server.upgrades_from if it.path in versions), server.place)
    if server.place.path not in versions or source == server.place or versions[source.path] == server.major:
        return ""
    older = f"the PostgreSQL {versions[source.path]} data in {source}"
    return f"this image would fail, or replace the database in {server.place} with an upgrade of {older}"


def _has_outdated_mount(server: Server, spec: ServiceSpec) -> bool:
    """Return whether the official image would refuse to create a database, because nothing would use that mount."""
    has_new_layout = layouts.has_new_layout(server.major, server.folder)
    return has_new_layout and not server.has_own_command and f"{HOME}/data" in locate_mounts(spec)


def inherits_indexes(old: Server, new: Server, specs: list[ServiceSpec], read_volume: ReadVolume) -> bool:
    """Return whether the new server would open the old server's database, or what may be a copy of it."""
    old, new = _settle_place(old, read_volume), _settle_place(new, read_volume)
    databases = find_databases(old, new, specs, read_volume)
    return any(databases[it] == old.major and (it == new.place or it in new.upgrades_from) for it in databases)


def judge_libraries(old: Library | None, new: Library | None) -> tuple[str, bool] | None:
    """Return what the change does to indexes, or "", and whether that needs consent. Return None if that is unknown."""
    if old is None or new is None:
        return None
    if old.name == new.name and _GLIBC in (old, new):
        return None
    if old == new:
        return "", False
    change = f"the image changes from {old} to {new}"
    if old.debian and new.debian and (old.debian < _NEW_ORDER) == (new.debian < _NEW_ORDER):
        risk = "indexes can miss rows, and CREATE DATABASE can fail"
        return f"{change}, whose C library may sort text differently: {risk}", False
    return f"{change}, whose C library sorts text differently: PostgreSQL's indexes would miss rows", True


def judge_change(
    old: Server | None, new: Server, specs: list[ServiceSpec], read_volume: ReadVolume
) -> tuple[str, bool]:
    """Return what would happen to the database, or "" if nothing would, and whether that needs the user's consent."""
    old, new = old and _settle_place(old, read_volume), _settle_place(new, read_volume)
    if replacement := _describe_replacement(new, read_volume):
        return replacement, True
    if old and (old.major, old.place) == (new.major, new.place):
        return "", False
    databases = find_databases(old, new, specs, read_volume)
    current = old.place if old and old.place in databases else None
    subject = f"PostgreSQL {new.major}"
    if not databases and _has_outdated_mount(new, specs[-1]):
        return f"{subject} does not start with a mount at {HOME}/data: it needs the mount at {HOME} instead", True
    if not databases or (new.has_own_command and not current):
        return "", False
    found = (it for it in (new.place, current, *new.upgrades_from, *databases) if it and it in databases)
    place = next(found)
    data = f"the PostgreSQL {databases[place]} data in {place}"
    if read_volume(place.volume) is None:
        data += " (assumed from the deployed image, because the folder cannot be read)"
    is_upgraded = place in new.upgrades_from and float(databases[place]) < float(new.major)
    if current and current != place and (is_upgraded or databases[place] == new.major):
        text = f"the service would switch to {data}, without what PostgreSQL {databases[current]} wrote to {current}"
        return text, is_upgraded or new.major != databases[current]  # it may be left from an abandoned upgrade
    if is_upgraded:
        return f"this image upgrades {data} to {new.major}. No rollback can undo that; only a backup can", False
    if place != new.place:
        is_certain = new.place is None or read_volume(new.place.volume) is not None
        where = f"its data folder {new.folder} would be {new.place or 'in no volume'}"
        return f"{subject} {'would' if is_certain else 'may'} start empty or fail, without {data}: {where}", True
    if databases[place] != new.major:
        return f"{subject} cannot open {data}, so the server would not start", True
    return "", False
