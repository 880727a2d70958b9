"""An image of real PostgreSQL, made from Debian's packages. It starts like the official one, with its variables.

`FSYNC=on` makes commits durable. Pages have checksums, and the image has PostgreSQL's tools to dump and check data.
"""

import fcntl
import re
import subprocess
import tarfile
import tempfile
from pathlib import Path

from tests.support.labkit import ROOT

IMAGE = "postgres:15"
CACHE = ROOT / ".cache" / "programs"
BIN = "usr/lib/postgresql/15/bin"
TOOLS = ("psql", "pg_isready", "pg_dump", "pg_restore", "pg_amcheck", "pg_checksums")
PROGRAMS = [f"{BIN}/{name}" for name in ("postgres", "initdb", *TOOLS)]
DATA = ["usr/share/postgresql", "usr/share/zoneinfo/Etc", "usr/share/zoneinfo/UTC"]
MODULES = [f"usr/lib/postgresql/15/lib/{name}.so" for name in ("plpgsql", "dict_snowball", "amcheck")]
DOCKERFILE = f"""\
FROM alpine
ADD postgres.tar /
COPY start /
RUN echo 'postgres:x:70:70::/tmp:/bin/sh' >> /etc/passwd && mkdir -p /var/lib/postgresql/data /var/run/postgresql \\
    && chown 70 /var/lib/postgresql/data /var/run/postgresql
ENV PATH=/{BIN}:/bin PGDATA=/var/lib/postgresql/data
USER postgres
STOPSIGNAL SIGINT
CMD ["sh", "/start"]
"""
START = """\
set -e
if [ ! -e "$PGDATA/PG_VERSION" ]; then
    echo "$POSTGRES_PASSWORD" > /tmp/password
    [ "$FSYNC" = on ] || quickly=--no-sync
    initdb $quickly --data-checksums --pwfile /tmp/password --auth-local trust --auth-host scram-sha-256
    echo "host all all all ${POSTGRES_HOST_AUTH_METHOD:-scram-sha-256}" >> "$PGDATA/pg_hba.conf"
fi
exec postgres -c listen_addresses='*' -c fsync="${FSYNC:-off}" -c jit=off
"""


def context(folder, more=""):
    """Make `folder` a build context. `more` are further lines of the Dockerfile."""
    folder.mkdir()
    (folder / "Dockerfile").write_text(DOCKERFILE + more)
    (folder / "start").write_text(START)
    (folder / "postgres.tar").write_bytes(_files().read_bytes())


def build(host, folder):
    """Build IMAGE on a host. `folder` becomes the build context."""
    context(folder)
    host.docker("build", "--force-rm", "--tag", IMAGE, str(folder), timeout=600)


def _files():
    """Return an archive of the programs and their libraries. The first call downloads the packages."""
    CACHE.mkdir(parents=True, exist_ok=True)
    target = CACHE / "postgres-15-tools.tar"
    with (CACHE / "postgres.lock").open("w") as lock, tempfile.TemporaryDirectory(dir=CACHE) as scratch:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if target.exists():
            return target
        root, partial = Path(scratch) / "root", Path(scratch) / "files.tar"
        options = ["--quiet", "--variant=extract", "--include=postgresql-15", '--aptopt=APT::Sandbox::User "root"']
        subprocess.run(["mmdebstrap", *options, "bookworm", root], check=True, timeout=900)
        with tarfile.open(partial, "w", dereference=True) as archive:
            for path in sorted({*PROGRAMS, *DATA, *MODULES, *_libraries(root)}):
                archive.add(_inside(root, path), path)
        partial.rename(target)
    return target


def _libraries(root):
    [loader] = {f"/{path.relative_to(root)}" for path in root.glob("lib/*/ld-linux*") if not path.is_symlink()}
    for program in PROGRAMS:
        listed = subprocess.run(["chroot", root, loader, "--list", f"/{program}"], capture_output=True, check=True)
        yield from re.findall(r"\s/(\S+)", listed.stdout.decode())


def _inside(root, path):
    """Follow links as the image would, also absolute ones."""
    found = root / path
    while found.is_symlink():
        link = found.readlink()
        found = root / link.relative_to("/") if link.is_absolute() else found.parent / link
    return found
