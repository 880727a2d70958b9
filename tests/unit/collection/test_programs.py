"""How a service is recognised as a well-known program."""

import pytest

from swarm_client.rules import programs


def recognise(image, targets=(), stack="shop", **labels):
    found = programs.recognise_program({"com.docker.stack.namespace": stack, **labels}, [image], targets)
    return found and found.title


@pytest.mark.parametrize(
    ("image", "title"),
    [
        ("postgres:17@sha256:1", "PostgreSQL"),
        ("registry.test:5000/acme/postgres16-ha", "PostgreSQL"),
        ("timescale/timescaledb-ha:pg16", "PostgreSQL"),
        ("percona/percona-server-mongodb", "MongoDB"),
        ("eclipse-mosquitto:2", "an MQTT broker"),
        ("shop-redis", "Redis"),
        ("dominion-web", None),
        ("mongolia-tours", None),
        ("redis.test/web:postgres", None),
        ("swarm-build/redis:1", None),
    ],
)
def test_only_whole_words_of_the_images_name_count(image, title):
    assert recognise(image) == title


def test_the_projects_name_in_a_built_image_does_not_count():
    assert recognise("redis-demo-web", stack="redis-demo") is None
    assert recognise("redis-demo-mysql", stack="redis-demo") == "MySQL"


@pytest.mark.parametrize(
    ("target", "title"),
    [
        ("/var/lib/postgresql/data/", "PostgreSQL"),
        ("/data/db", "MongoDB"),
        ("/data", None),
        ("/var/lib/mysql-files", None),
        ("/run/postgresql", None),
        ("/backups/postgres", None),
    ],
)
def test_a_data_folder_counts(target, title):
    assert recognise("own", [target]) == title


def test_the_label_wins():
    assert recognise("postgres", ["/data/db"], **{programs.LABEL: "none"}) is None
    assert recognise("postgres", **{programs.LABEL: "redis"}) == "Redis"
    with pytest.raises(ValueError, match="postgres"):
        programs.parse_label("postgress")


def test_no_word_or_port_has_two_programs():
    assert len(programs.BY_WORD) == sum(len(it.words) for it in programs.PROGRAMS)
    assert len(programs.BY_PORT) == sum(len(it.ports) for it in programs.PROGRAMS)
