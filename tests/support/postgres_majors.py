"""Two real major versions of PostgreSQL from Debian's packages, with the variables and folders of the official images.

Debian 12 gives 15, and sid gives 18. Both create a template database, as the image of PostGIS does. Debian has no
PostgreSQL for musl, so the locale en_US of version 15 sorts by code point, as Alpine's does.
"""

from tests.support.debian_files import archive_of

OLD, NEW = 15, 18
LAYOUTS = {
    OLD: ("bookworm", 12, "/var/lib/postgresql/data", "/var/lib/postgresql/data"),
    NEW: ("sid", 14, "/var/lib/postgresql", f"/var/lib/postgresql/{NEW}/docker"),
}
"""Debian's release and its number, the VOLUME and PGDATA."""
PROGRAMS = ("postgres", "initdb", "psql", "pg_isready", "pg_dump", "pg_dumpall", "vacuumdb", "reindexdb")
DOCKERFILE = """\
FROM alpine
ADD postgres.tar /
COPY start /
RUN echo 'postgres:x:70:70::/tmp:/bin/sh' >> /etc/passwd && mkdir -p {volume} /var/run/postgresql \\
    && chown -R 70 /var/lib/postgresql /var/run/postgresql \\
    && cd /usr/lib/locale && (test -e en_US.utf8 || mv C.utf8 en_US.utf8)
ENV PATH=/usr/lib/postgresql/{major}/bin:/bin PG_MAJOR={major} PGDATA={data} LANG=en_US.utf8
ENV PG_VERSION={major}.0-1.pgdg{debian}+1
VOLUME {volume}
USER postgres
STOPSIGNAL SIGINT
CMD ["sh", "/start"]
"""
WITH_NEW_LIBRARY = """\
FROM {old}
COPY --from={new} /usr/lib/locale/ /usr/lib/locale/
COPY --from={new} /lib/ /lib/
COPY --from={new} /lib64/ /lib64/
ENV PG_VERSION=15.1-1.pgdg14+1
"""
"""The old version with the C library and the locale of the new one."""
START = """\
set -e
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    echo "$POSTGRES_PASSWORD" > /tmp/password
    initdb --no-sync --pwfile /tmp/password --auth-local trust --auth-host scram-sha-256
    echo "CREATE DATABASE $POSTGRES_DB" | postgres --single postgres
    echo "CREATE DATABASE template_postgis IS_TEMPLATE true" | postgres --single postgres
fi
exec postgres -c fsync=off -c jit=off
"""


def fetch_files(major):
    """Return the archive of one version. The first call downloads it."""
    home = f"usr/lib/postgresql/{major}"
    programs = [f"{home}/bin/{name}" for name in PROGRAMS]
    files = ["usr/share/postgresql", "usr/share/zoneinfo/Etc", f"{home}/lib/plpgsql.so", f"{home}/lib/dict_snowball.so"]
    locales, locale = ("libc-bin", "C.utf8") if major == OLD else ("locales-all", "en_US.utf8")
    files.append(f"usr/lib/locale/{locale}")
    packages = f"postgresql-{major},tzdata,{locales}"
    return archive_of(f"postgres-{major}-{locale}", packages, programs, files, release=LAYOUTS[major][0])


def build_image(host, folder, major, tag):
    """Build one version on a host. `folder` becomes the build context."""
    _release, debian, volume, data = LAYOUTS[major]
    folder.mkdir()
    (folder / "Dockerfile").write_text(DOCKERFILE.format(major=major, debian=debian, volume=volume, data=data))
    (folder / "start").write_text(START)
    (folder / "postgres.tar").write_bytes(fetch_files(major).read_bytes())
    host.docker("build", "--force-rm", "--tag", tag, str(folder), timeout=600)
