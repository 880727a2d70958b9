"""Images of Debian's servers that start as the documentation of the official images says. Standard library only.

    postgres:15-bookworm  mariadb:10.11  redis:7.0  rabbitmq:3.10  postfix:3.7
    python:3.11-slim      has their clients: psycopg2, pymysql, redis and pika

Each server starts as root, takes its data folder and becomes its own user. A database initialises only an empty folder,
with a temporary server that has no port, and runs the files in /docker-entrypoint-initdb.d. The scripts in
server_entrypoints/ name their variables. Postfix has no official image.

`load` gives them to a host, and so does `tests/lab/lab server-images`. All share one layer with the programs. A small
second layer has an image's accounts, folders and entrypoint. Their ids are the same on all hosts.
"""

from __future__ import annotations

import fcntl
import hashlib
import io
import json
import platform
import tarfile
import tempfile
from dataclasses import dataclass, field
from pathlib import Path

from ansible_collections.swarm.lab.plugins.module_utils.command import run
from ansible_collections.swarm.lab.plugins.module_utils.hosts import socket_target
from ansible_collections.swarm.lab.plugins.module_utils.state import Home

from tests.support.debian_files import CACHE, archive_of

ENTRYPOINTS = Path(__file__).with_name("server_entrypoints")
POSTGRES = "usr/lib/postgresql/15"
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
PACKAGES = (
    "busybox-static,libc-bin,bash,dash,util-linux,netbase,postgresql-15,mariadb-server,redis-server,rabbitmq-server,postfix,"
    "python3-psycopg2,python3-pymysql,python3-redis,python3-pika"
)
POSTGRES_TOOLS = ("postgres", "initdb", "pg_ctl", "psql", "pg_isready", "pg_dump", "pg_restore")
POSTFIX_TOOLS = ("postfix", "postconf", "postlog", "postsuper", "postqueue", "postdrop", "postcat", "sendmail")
PROGRAMS = (
    *("bin/bash", "bin/dash", "usr/bin/setpriv", "usr/bin/redis-server", "usr/bin/redis-cli"),
    *(f"{POSTGRES}/bin/{name}" for name in POSTGRES_TOOLS),
    *(f"{POSTGRES}/lib/{name}.so" for name in ("plpgsql", "dict_snowball")),
    *("usr/sbin/mariadbd", "usr/bin/mariadb", "usr/bin/mariadb-admin", "usr/bin/my_print_defaults"),
    *(
        "usr/lib/erlang/erts-*/bin/beam.smp",
        "usr/lib/erlang/erts-*/bin/epmd",
        "usr/lib/erlang/lib/*/priv/lib/crypto.so",
    ),
    *(f"usr/sbin/{name}" for name in POSTFIX_TOOLS),
    *("usr/lib/postfix/sbin/smtpd", "usr/lib/python3/dist-packages/psycopg2/*.so"),
    *("usr/bin/python3.11", "usr/lib/python3.11/lib-dynload/_ssl.*", "usr/lib/python3.11/lib-dynload/_hashlib.*"),
)
FILES = ("bin/busybox", "usr/bin/mariadb-install-db", "etc/services", "etc/protocols", "usr/share/zoneinfo/UTC")
TREES = (
    *("usr/share/postgresql", "usr/share/zoneinfo/Etc", "usr/share/mysql", "usr/lib/locale/C.utf8"),
    *("usr/lib/erlang", "usr/lib/rabbitmq", "usr/lib/postfix/sbin", "usr/share/postfix", "etc/postfix"),
    *("usr/lib/python3.11", "usr/lib/python3/dist-packages"),
)
UNUSED = r"/plugins/(rabbitmq_(?!prelaunch)|amqp10_client|eetcd|prometheus)|/man$|/beam.smp$|/python3.11/(test|lib2to3)"
LINKS = {"bin/sh": "dash", "usr/bin/env": "/bin/busybox", "usr/bin/python3": "python3.11", "var/run": "/run"}
ACCOUNTS = {"root": 0, "daemon": 1, "mail": 8, "www-data": 33, "nobody": 65534}  # some of Debian's own
ID = 999  # of each server's user and group

MARIADB_SETTINGS = """\
[client-server]
socket = /run/mysqld/mysqld.sock
[mariadbd]
datadir = /var/lib/mysql
skip-name-resolve
innodb_log_file_size = 8M
innodb_buffer_pool_size = 32M
"""
POSTFIX_SETTINGS = """\
compatibility_level = 3.6
myhostname = mail.example.test
maillog_file = /dev/stdout
mydestination =
mynetworks = 127.0.0.0/8
alias_maps =
smtpd_relay_restrictions = permit_mynetworks, reject_unauth_destination
smtpd_peername_lookup = no
defer_transports = smtp
in_flow_delay = 0
"""


@dataclass(frozen=True, slots=True)
class Recipe:
    """One image. `folders` belong to its `user`, and the first one is its VOLUME. `more` is further configuration."""

    command: tuple[str, ...]
    user: str = ""
    folders: tuple[str, ...] = ()
    ports: tuple[int, ...] = ()
    variables: dict[str, str] = field(default_factory=dict)
    files: dict[str, str] = field(default_factory=dict)
    links: dict[str, str] = field(default_factory=dict)
    more: dict[str, str] = field(default_factory=dict)


RECIPES = {
    "postgres:15-bookworm": Recipe(
        command=("postgres",),
        user="postgres",
        folders=("var/lib/postgresql/data", "run/postgresql"),
        ports=(5432,),
        variables={"PATH": f"{PATH}:/{POSTGRES}/bin", "PG_MAJOR": "15", "PGDATA": "/var/lib/postgresql/data"},
        more={"StopSignal": "SIGINT"},
    ),
    "mariadb:10.11": Recipe(
        command=("mariadbd",),
        user="mysql",
        folders=("var/lib/mysql", "run/mysqld"),
        ports=(3306,),
        files={"etc/mysql/my.cnf": MARIADB_SETTINGS},
        links={"usr/sbin/mysqld": "mariadbd", "usr/bin/mysql": "mariadb", "usr/bin/mysqladmin": "mariadb-admin"},
    ),
    "redis:7.0": Recipe(
        command=("redis-server",), user="redis", folders=("data",), ports=(6379,), more={"WorkingDir": "/data"}
    ),
    "rabbitmq:3.10": Recipe(
        command=("rabbitmq-server",),
        user="rabbitmq",
        folders=("var/lib/rabbitmq", "var/log/rabbitmq"),
        ports=(4369, 5671, 5672, 15691, 15692, 25672),
        variables={
            "PATH": f"/usr/lib/rabbitmq/bin:/usr/lib/erlang/bin:{PATH}",
            "HOME": "/var/lib/rabbitmq",
            "RABBITMQ_LOGS": "-",
            "ERL_FLAGS": "+sbwt none +sbwtdcpu none +sbwtdio none",  # idle schedulers must not spin on a shared machine
        },
        files={"etc/rabbitmq/conf.d/10-defaults.conf": "loopback_users.guest = false\n"},
    ),
    "postfix:3.7": Recipe(
        command=("postfix", "start-fg"),
        user="postfix",
        folders=("var/spool/postfix", "var/lib/postfix"),
        ports=(25,),
        files={"etc/postfix/main.cf": POSTFIX_SETTINGS, "etc/postfix/dynamicmaps.cf": ""},
    ),
    "python:3.11-slim": Recipe(command=("python3",), links={"usr/bin/python": "python3.11"}),
}


def load(home: Home, host: str) -> None:
    """Give all images to the running engine of a host. The first call on a machine downloads the packages."""
    socket = socket_target(home, host, "engine.sock")
    run(["docker", "--host", f"unix://{socket}", "load", "--input", str(build_archive())], timeout=900)


def build_archive() -> Path:
    """Return the images as one archive for `docker load`."""
    sources = [Path(__file__), *sorted(ENTRYPOINTS.iterdir())]
    target = CACHE / f"server-images-{_digest(b''.join(path.read_bytes() for path in sources))[:12]}.tar"
    selection = _digest(repr((PACKAGES, PROGRAMS, FILES, TREES, UNUSED)).encode())[:12]
    programs = archive_of(f"servers-{selection}", PACKAGES, PROGRAMS, FILES, TREES, UNUSED)
    with target.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not target.exists():
            _write_images(target.with_suffix(".part"), programs)
            target.with_suffix(".part").rename(target)
    return target


def _write_images(target: Path, programs: Path) -> None:
    shared = _drop_duplicates(programs)
    shared_digest = _digest(shared)
    manifest = []
    with tarfile.open(target, "w") as archive:
        _add(archive, f"{shared_digest}.tar", shared)
        for name, recipe in RECIPES.items():
            own = _make_layer(name.partition(":")[0], recipe, programs)
            digests = [shared_digest, _digest(own)]
            config = json.dumps(_describe_image(recipe, digests)).encode()
            _add(archive, f"{_digest(own)}.tar", own)
            _add(archive, f"{_digest(config)}.json", config)
            layers = [f"{digest}.tar" for digest in digests]
            manifest.append({"Config": f"{_digest(config)}.json", "RepoTags": [name], "Layers": layers})
        _add(archive, "manifest.json", json.dumps(manifest).encode())


def _drop_duplicates(path: Path) -> bytes:
    """Return an archive with only the last member of each name. The classic image store refuses others."""
    content = io.BytesIO()
    with tarfile.open(path) as source, tarfile.open(fileobj=content, mode="w") as target:
        for member in {member.name: member for member in source}.values():
            target.addfile(member, source.extractfile(member) if member.isfile() else None)
    return content.getvalue()


def _describe_image(recipe: Recipe, digests: list[str]) -> dict[str, object]:
    variables = {"PATH": PATH, "LANG": "C.UTF-8", **recipe.variables}
    config = {
        "Env": [f"{name}={value}" for name, value in variables.items()],
        "Entrypoint": ["docker-entrypoint.sh"] if recipe.user else None,
        "Cmd": recipe.command,
        "Volumes": {f"/{folder}": {} for folder in recipe.folders[:1]},
        "ExposedPorts": {f"{port}/tcp": {} for port in recipe.ports},
        **recipe.more,
    }
    return {
        "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
        "os": "linux",
        "created": "2000-01-01T00:00:00Z",
        "config": config,
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}" for digest in digests]},
        "history": [{"created_by": "Debian's programs"}, {"created_by": "accounts and entrypoint"}],
    }


def _make_layer(program: str, recipe: Recipe, programs: Path) -> bytes:
    users = [f"{name}:x:{number}:{number}::/:/usr/sbin/nologin\n" for name, number in ACCOUNTS.items()]
    groups = [f"{name}:x:{number}:\n" for name, number in ACCOUNTS.items()]
    files, scripts = dict(recipe.files), {}
    with tarfile.open(programs) as shared:
        applets = dict.fromkeys((f"bin/{name}" for name in _list_applets(shared)), "busybox")
        if program == "postfix":
            files["etc/postfix/master.cf"] = shared.extractfile("usr/share/postfix/master.cf.dist").read().decode()
            groups.append("postdrop:x:998:\n")
    if recipe.user:
        users.append(f"{recipe.user}:x:{ID}:{ID}::/{recipe.folders[0]}:/bin/sh\n")
        groups.append(f"{recipe.user}:x:{ID}:\n")
        scripts = {"docker-entrypoint.sh": program, "gosu": "gosu"}
    files |= {"etc/passwd": "".join(users), "etc/group": "".join(groups)}

    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w") as layer:
        _add(layer, "tmp", type=tarfile.DIRTYPE, mode=0o1777)
        for folder in ("run", "docker-entrypoint-initdb.d"):
            _add(layer, folder, type=tarfile.DIRTYPE, mode=0o755)
        for folder in recipe.folders:
            owner = 0 if folder == "var/spool/postfix" else ID  # Postfix wants root to own its queue
            _add(layer, folder, type=tarfile.DIRTYPE, mode=0o755, uid=owner, gid=owner)
        for path, target in (applets | LINKS | recipe.links).items():
            _add(layer, path, type=tarfile.SYMTYPE, linkname=target)
        for path, text in files.items():
            _add(layer, path, text.encode())
        for name, source in scripts.items():
            _add(layer, f"usr/local/bin/{name}", (ENTRYPOINTS / source).read_bytes(), mode=0o755)
    return content.getvalue()


def _list_applets(shared: tarfile.TarFile) -> list[str]:
    with tempfile.TemporaryDirectory(dir=CACHE) as folder:
        busybox = Path(folder) / "busybox"
        busybox.write_bytes(shared.extractfile("bin/busybox").read())
        busybox.chmod(0o755)
        return sorted({*run([str(busybox), "--list"]).split()} - {"busybox"})


def _add(archive: tarfile.TarFile, name: str, content: bytes = b"", **fields: object) -> None:
    member = tarfile.TarInfo(name)
    for key, value in {"size": len(content), **fields}.items():
        setattr(member, key, value)
    archive.addfile(member, io.BytesIO(content))


def _digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()
