"""An image of real PostgreSQL, made from Debian's packages. It starts like the official one, with its variables.

`FSYNC=on` makes commits durable. Pages have checksums, and the image has PostgreSQL's tools to dump and check data.
"""

from tests.support.debian_files import archive_of

IMAGE = "postgres:15"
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
    files = archive_of("postgres-15-tools", "postgresql-15", PROGRAMS, [*DATA, *MODULES])
    (folder / "postgres.tar").write_bytes(files.read_bytes())


def build(host, folder):
    """Build IMAGE on a host. `folder` becomes the build context."""
    context(folder)
    host.docker("build", "--force-rm", "--tag", IMAGE, str(folder), timeout=600)
