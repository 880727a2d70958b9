"""Finds the services whose image owns the format of their data. No I/O.

A new version of such a program may convert its files when it starts, and the old version may then damage them.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from ...api.answers import Json
from ...resources.patch import read
from ...resources.service import IMAGE
from ...resources.service_values import mode_of
from ...resources.stack_successors import shares_data
from ..state import BUILDS, list_mounts

_DATABASES = re.compile(
    "postgres|postgis|pgvector|pgdata|timescale|mysql|mariadb|percona|mssql|mongo|redis|valkey|rabbitmq|elasticsearch|"
    "opensearch|meili|clickhouse|influx|cassandra|couchdb|cockroach|neo4j|qdrant|kafka|etcd|minio"
)


def names_database(image: str, targets: Iterable[str] = ()) -> bool:
    """Return whether an image's name or a mount's target names a well-known database."""
    repository = image.partition("@")[0].rpartition("/")[2].partition(":")[0]
    return any(map(_DATABASES.search, (repository, *targets)))


def is_database(spec: Json) -> bool:
    """Return whether a service is a well-known database, also in an image that the project builds."""
    targets = [mount["Target"] for mount in list_mounts(spec) if not mount.get("ReadOnly")]
    image = read(spec, IMAGE)
    name = spec["Name"] if image.startswith(BUILDS) else image  # such a tag says nothing about the service
    return names_database(name, [it for it in targets if "/run/" not in it])  # a client mounts sockets


def is_application(spec: Json, others: Iterable[Json]) -> bool:
    """Return whether a service runs the project's own code, because the project also runs its image as a job or
    without this data."""
    image = read(spec, IMAGE)
    twins = [it for it in others if read(it, IMAGE) == image and it["Name"] != spec["Name"]]
    return any(mode_of(it).endswith("-job") or not shares_data(it, spec) for it in twins)
