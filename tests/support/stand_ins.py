"""Stand-ins for the public images that examples/ names, because the lab's hosts reach no registry.

    postgres:17-trixie    Debian's PostgreSQL. It starts as the official image does, with POSTGRES_PASSWORD_FILE.
    python:3.13-alpine    Debian's Python with pip and busybox. pg8000 is installed, so pip needs no index for it.

Each is an archive of a root file system, cached in `.cache/lab/stand-ins/`. Standard library only.
"""

from __future__ import annotations

import fcntl
import hashlib
import io
import re
import tarfile
import tempfile
from dataclasses import dataclass
from pathlib import Path

from ansible_collections.swarm.lab.plugins.module_utils.command import attempt, run
from ansible_collections.swarm.lab.plugins.module_utils.hosts import socket_target
from ansible_collections.swarm.lab.plugins.module_utils.image import DEBIAN_KEYS
from ansible_collections.swarm.lab.plugins.module_utils.state import Home

SUITE = "trixie"
PACKAGES = "busybox-static,postgresql-17,python3-pg8000,python3-pip"
VERSION = hashlib.sha256(Path(__file__).read_bytes()).hexdigest()[:12]
POSTGRES = "usr/lib/postgresql/17"
ROOTS = "etc/ssl/certs/ca-certificates.crt"  # pip does not start without it
USERS = {"root": 0, "postgres": 999, "nobody": 65534}
START_POSTGRES = """\
#!/bin/sh -e
if [ "$(id -u)" = 0 ]; then
    mkdir -p "$PGDATA" /var/run/postgresql
    chown -R postgres:postgres "$PGDATA" /var/run/postgresql
    exec su postgres -c "exec $0"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    initdb --pwfile "$POSTGRES_PASSWORD_FILE" --encoding UTF8 --auth-local trust --auth-host scram-sha-256
    echo 'host all all all scram-sha-256' >> "$PGDATA/pg_hba.conf"
fi
exec postgres -c listen_addresses='*' -c jit=off
"""


@dataclass(frozen=True, slots=True)
class Recipe:
    """One image. `programs` are patterns of files that come with their libraries, `changes` Dockerfile lines."""

    programs: tuple[str, ...]
    data: tuple[str, ...]
    scripts: dict[str, str]
    changes: tuple[str, ...]


RECIPES = {
    "postgres:17-trixie": Recipe(
        programs=(
            *(f"{POSTGRES}/bin/{name}" for name in ("postgres", "initdb", "psql", "pg_isready")),
            *(f"{POSTGRES}/lib/{name}.so" for name in ("plpgsql", "dict_snowball")),
        ),
        data=("usr/share/postgresql", "usr/share/zoneinfo/Etc", "usr/share/zoneinfo/UTC"),
        scripts={"bin/start": START_POSTGRES},
        changes=(
            f"ENV PATH=/{POSTGRES}/bin:/bin PGDATA=/var/lib/postgresql/data",
            "STOPSIGNAL SIGINT",
            'CMD ["start"]',
        ),
    ),
    "python:3.13-alpine": Recipe(
        programs=("usr/bin/python3.13", "usr/lib/python3.13/lib-dynload/*.so"),
        data=("usr/lib/python3.13", "usr/lib/python3/dist-packages", ROOTS),
        scripts={
            "bin/python": '#!/bin/sh\nexec /usr/bin/python3.13 "$@"\n',
            "bin/pip": '#!/bin/sh\nexec python -B -m pip --disable-pip-version-check "$@"\n',
        },
        changes=("ENV PATH=/bin PIP_BREAK_SYSTEM_PACKAGES=1", 'CMD ["python"]'),
    ),
}


def load(home: Home, host: str) -> list[str]:
    """Give a host's engine the images that it lacks, and return their names."""
    return load_into_engine(home, socket_target(home, host, "engine.sock"))


def load_into_engine(home: Home, socket: Path) -> list[str]:
    """Do the same for the engine behind a socket."""
    engine = ["docker", "--host", f"unix://{socket}"]
    loaded = []
    for name, recipe in RECIPES.items():
        if VERSION not in attempt([*engine, "image", "inspect", "--format", "{{.Comment}}", name]).stdout:
            changes = [f"--change={change}" for change in recipe.changes]
            run([*engine, "import", "--message", VERSION, *changes, str(find_archives(home) / name), name], timeout=900)
            loaded.append(name)
    run([*engine, "tag", "postgres:17-trixie", "postgres:17"])  # for other projects, and the examples of releases
    return loaded


def find_archives(home: Home) -> Path:
    """The folder with an archive for each image. The first call downloads the packages."""
    cache = home.cache / "stand-ins"
    cache.mkdir(parents=True, exist_ok=True)
    with (cache / "lock").open("w") as lock, tempfile.TemporaryDirectory(dir=cache) as scratch:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (cache / VERSION).exists():
            root, made = Path(scratch) / "root", Path(scratch) / "made"
            options = ["--quiet", "--variant=extract", f"--include={PACKAGES}", '--aptopt=APT::Sandbox::User "root"']
            run(["mmdebstrap", f"--keyring={DEBIAN_KEYS}", *options, SUITE, str(root)], timeout=1800)
            for folder in ("lib", "lib64"):
                if not (root / folder).exists():
                    (root / folder).symlink_to(f"usr/{folder}")
            # The import writes bytecode. Without it, each container would compile these modules.
            run(["chroot", str(root), "/usr/bin/python3.13", "-Ic", "import http.server, pg8000.native"], timeout=300)
            roots = sorted(root.glob("usr/share/ca-certificates/mozilla/*.crt"))
            (root / ROOTS).write_bytes(b"".join(path.read_bytes() for path in roots))
            made.mkdir()
            for name, recipe in RECIPES.items():
                _write(made / name, root, recipe)
            made.rename(cache / VERSION)
    return cache / VERSION


def _write(target: Path, root: Path, recipe: Recipe) -> None:
    programs = [str(path.relative_to(root)) for pattern in recipe.programs for path in root.glob(pattern)]
    texts = {
        "etc/passwd": "".join(f"{name}:x:{number}:{number}::/tmp:/bin/sh\n" for name, number in USERS.items()),
        "etc/group": "".join(f"{name}:x:{number}:\n" for name, number in USERS.items()),
        **recipe.scripts,
    }
    with tarfile.open(target, "w") as archive:
        _add(archive, "tmp", type=tarfile.DIRTYPE, mode=0o1777)
        archive.add(root / "usr/bin/busybox", "bin/busybox")
        for applet in sorted({*run([str(root / "usr/bin/busybox"), "--list"]).split()} - {"busybox"}):
            _add(archive, f"bin/{applet}", type=tarfile.SYMTYPE, linkname="busybox")
        for path in recipe.data:
            archive.add(root / path, path)
        for path in sorted({*programs, *_libraries(root, programs)} - {*archive.getnames()}):
            archive.add((root / path).resolve(), path)
        for path, text in texts.items():
            _add(archive, path, text.encode(), mode=0o755 if path in recipe.scripts else 0o644)


def _libraries(root: Path, programs: list[str]) -> set[str]:
    """The shared libraries of these programs, with their loader."""
    [loader] = [f"/{path.relative_to(root)}" for path in root.glob("usr/lib/*-linux-*/ld-linux*")]
    listed = " ".join(run(["chroot", str(root), loader, "--list", f"/{program}"]) for program in programs)
    return set(re.findall(r"\s/(\S+)", listed))


def _add(archive: tarfile.TarFile, name: str, content: bytes = b"", **fields: object) -> None:
    member = tarfile.TarInfo(name)
    for field, value in {"size": len(content), **fields}.items():
        setattr(member, field, value)
    archive.addfile(member, io.BytesIO(content))
