"""The table of well-known programs, and how a service is recognised as one of them. No I/O.

The user's label decides. Without it, a whole word of the image's name or of its base image does, and then a mount at
the program's data folder.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from .folders import clean_path, is_inside

LABEL, NONE = "swarm.task.program", "none"
BUILDS = "swarm-build/"
"""Begins the name of a project's own image. The rest is the stack's name, which says nothing about the service."""
AWAITED = "swarm.deploy.awaited"
"""On a service for whose health check another one waits. Its task counts as a server, whatever it runs."""
SETTING_UP = "setting up its data"
"""The message in the status of a task whose program runs its first initialisation."""


@dataclass(frozen=True)
class Program:
    """`words` are those of its images' names. The first is its value for the label, and the first of its TCP `ports`
    is the one for its clients. `folders` hold its data, unless the variable `folder_variable` names another.

    `peer_ports` are exposed only for the program's own cluster. They and other ports open long before the clients'.
    `named_folders` are the paths in a volume that end with the host name under which the program has filed its data.
    `servers` are the names of its process, for an image that initialises only an empty data folder."""

    title: str
    words: tuple[str, ...]
    ports: tuple[int, ...] = ()
    folders: tuple[str, ...] = ()
    folder_variable: str = ""
    servers: tuple[str, ...] = ()
    peer_ports: tuple[int, ...] = ()
    named_folders: tuple[str, ...] = ()
    is_database: bool = True  # a new version may convert the data, which the old version may then damage
    has_outside_clients: bool = False  # devices or browsers connect to it, so its ports are public by default


POSTGRES = Program(
    "PostgreSQL",
    ("postgres", "postgresql", "postgis", "pgvector", "pgvecto", "pgautoupgrade", "timescale", "timescaledb"),
    (5432,),
    ("/var/lib/postgresql", "/bitnami/postgresql", "/home/postgres/pgdata", "/pgdata"),
    "PGDATA",
    ("postgres",),
)
PROGRAMS = (
    POSTGRES,
    Program(
        "MySQL",
        ("mysql", "mariadb", "percona"),
        (3306,),
        ("/var/lib/mysql", "/bitnami/mysql", "/bitnami/mariadb"),
        servers=("mysqld", "mariadbd"),
    ),
    Program(
        "MongoDB",
        ("mongo", "mongodb"),
        (27017,),
        ("/data/db", "/var/lib/mongodb", "/bitnami/mongodb"),
        servers=("mongod",),
    ),
    Program("Cassandra", ("cassandra",), (9042,), ("/var/lib/cassandra",)),
    Program("ClickHouse", ("clickhouse",), (), ("/var/lib/clickhouse",)),
    Program("CockroachDB", ("cockroach", "cockroachdb"), (26257,), ("/cockroach/cockroach-data",)),
    Program("CouchDB", ("couchdb",), (5984,), ("/opt/couchdb/data",)),
    Program(
        "Elasticsearch",
        ("elasticsearch", "opensearch"),
        (9200,),
        ("/usr/share/elasticsearch/data", "/usr/share/opensearch/data"),
    ),
    Program("etcd", ("etcd",), (2379,), ("/var/lib/etcd", "/etcd-data")),
    Program("InfluxDB", ("influxdb", "influx"), (8086,), ("/var/lib/influxdb", "/var/lib/influxdb2")),
    Program("Kafka", ("kafka",), (9092,), ("/var/lib/kafka",)),
    Program("Meilisearch", ("meilisearch", "meili"), (7700,), ("/meili_data",)),
    Program("MinIO", ("minio",), has_outside_clients=True),
    Program("Neo4j", ("neo4j",), (7687,), ("/var/lib/neo4j",)),
    Program("Qdrant", ("qdrant",), (6333,), ("/qdrant/storage",)),
    Program(
        "RabbitMQ",
        ("rabbitmq",),
        (5672, 15672),
        ("/var/lib/rabbitmq",),
        peer_ports=(4369, 25672),
        named_folders=("mnesia/rabbit@", "rabbit@"),
    ),
    Program("Redis", ("redis", "valkey"), (6379,), ("/var/lib/redis", "/bitnami/redis")),
    Program("SQL Server", ("mssql",), (1433,), ("/var/opt/mssql",)),
    Program("Oracle", ("oracle",), (1521,), ("/opt/oracle/oradata",)),
    Program("an MQTT broker", ("mosquitto",), (1883,), is_database=False, has_outside_clients=True),
    Program("Memcached", ("memcached",), (11211,), is_database=False),
    Program("NATS", ("nats",), (4222,), is_database=False),
    Program("PgBouncer", ("pgbouncer",), (6432,), is_database=False),
    Program("the API of Docker", ("dind",), (2375,), is_database=False),
)
BY_WORD = {word: program for program in PROGRAMS for word in program.words}
BY_PORT = {port: program for program in PROGRAMS for port in program.ports}


def parse_label(text: str) -> Program | None:
    """Return the program that the label's value names; None for "none". Raises ValueError."""
    if text != NONE and text not in BY_WORD:
        raise ValueError(f"{text!r} is not {NONE} or one of {', '.join(sorted(it.words[0] for it in PROGRAMS))}")
    return BY_WORD.get(text)


def name_program(image: str) -> str:
    """Return an image's name in lower case, without its registry, owner, tag and digest."""
    return posixpath.basename(image.partition("@")[0]).partition(":")[0].lower()


def recognise_program(labels: Mapping[str, str], images: Iterable[str], targets: Iterable[str] = ()) -> Program | None:
    """Return the program of a service with these labels, images or base images, and targets of writable mounts."""
    if LABEL in labels:
        return BY_WORD.get(labels[LABEL])
    project = labels.get("com.docker.stack.namespace", "").lower()
    for image in (it for it in images if not it.startswith(BUILDS)):
        name = name_program(image)
        name = name if "/" in image else name.removeprefix(f"{project}-")  # a build is named PROJECT-SERVICE
        for word in reversed(re.split(r"[-_.]", name)):  # percona-server-mongodb is MongoDB
            if program := BY_WORD.get(word) or BY_WORD.get(word.rstrip("0123456789")):
                return program
    for target in map(clean_path, targets):
        for program in PROGRAMS:
            if any(is_inside(target, folder) for folder in program.folders):
                return program
    return None


def select_data_targets(program: Program, targets: Collection[str]) -> set[str]:
    """Return which of a service's writable mounts hold the program's data. If none is at a usual place, any may."""
    usual = (*program.folders, "/data")
    found = {it for it in targets if any(is_inside(clean_path(it), folder) for folder in usual)}
    return found or set(targets)
