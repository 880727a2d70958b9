"""Connects to whichever member of the service `db` is the primary."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import psycopg2
from psycopg2.extensions import cursor

# A host without power closes no connection, so the kernel must notice its silence. Do not cancel a slow commit instead:
# PostgreSQL then reports success although no standby has the data.
SETTINGS = (
    "target_session_attrs=read-write user=postgres "
    "connect_timeout=2 tcp_user_timeout=4000 keepalives_idle=1 keepalives_interval=1"
)
members = ["db-1", "db-2", "db-3"]  # the last known primary first, so that a silent standby delays no request


@contextmanager
def transaction() -> Iterator[cursor]:
    """Commit at the end of the block. By then, two members have the data."""
    password = Path("/run/secrets/db_password").read_text()
    with closing(psycopg2.connect(SETTINGS, host=",".join(members), password=password)) as connection, connection:
        members[:] = sorted(members, key=lambda name: name != connection.info.host)
        yield connection.cursor()
