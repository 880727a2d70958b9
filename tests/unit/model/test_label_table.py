"""The table of labels, and what its rules say about the names that users write."""

from __future__ import annotations

import pytest

from swarm_agent.model import limits
from swarm_agent.model.backup import backup_labels
from swarm_agent.model.levels import CURRENT
from swarm_agent.model.notification import notify_settings
from swarm_agent.model.routing import router_settings, routes
from swarm_agent.model.service import extensions
from swarm_client.rules.label_rules import Place
from swarm_client.rules.label_table import TABLE

FOR_USERS = [row for row in TABLE.rows if not row.is_internal]


@pytest.mark.parametrize(
    ("place", "prefix", "parsed"),
    [
        (
            Place.SERVICE,
            "swarm.backup.",
            [*backup_labels.FIELDS, *backup_labels.PROOF_FIELDS, backup_labels.BEFORE, backup_labels.DEFAULT],
        ),
        (Place.SERVICE, "swarm.http.", routes.SERVICE_LABELS),
        (Place.NODE, "swarm.http.", routes.NODE_LABELS),
        (Place.CLUSTER, "swarm.http.", router_settings.CLUSTER_LABELS),
        (Place.CLUSTER, "swarm.limits.", limits.ADJUSTABLE),
        (Place.CLUSTER, "swarm.notify.", notify_settings.LABELS),
    ],
)
def test_the_table_has_exactly_the_labels_of_each_parser(place, prefix, parsed):
    listed = {row.name for row in TABLE.rows if row.place is place and row.name.startswith(prefix)}
    assert {name for name in listed if "NAME" not in name} == set(parsed)


def test_each_label_that_a_parser_reads_has_a_row() -> None:
    parsed = [*extensions.READERS, *backup_labels.FIELDS, *routes.SERVICE_LABELS]
    assert [name for name in parsed if TABLE.find(name, Place.SERVICE) is None] == []
    assert len({(row.name, row.place) for row in TABLE.rows}) == len(TABLE.rows)
    assert max(row.level for row in TABLE.rows) <= CURRENT


def test_the_table_has_the_options_that_a_further_route_takes() -> None:
    for name in routes.SERVICE_LABELS:
        further = name.replace("swarm.http.", "swarm.http.routes.admin.")
        try:
            routes.read_routing({routes.HOST: "a.test", further: ""})
            is_known = True
        except ValueError as error:
            is_known = "is not known" not in str(error)
        assert (TABLE.find(further, Place.SERVICE) is not None) == is_known, further


def test_each_label_is_refused_in_all_other_places() -> None:
    for row in TABLE.rows:
        places = {it.place for it in TABLE.rows if it.name == row.name}
        for place in Place:
            verdict = TABLE.judge(row.name.replace("NAME", "x"), place)
            assert verdict is None if place in places else verdict is not None and verdict.is_refusal, (row, place)


def test_any_single_slip_is_refused_with_the_right_name() -> None:
    for row in (row for row in FOR_USERS if "NAME" not in row.name):
        name = row.name
        slips = {name.upper(), name.title(), f" {name}", name.replace("_", "-")}
        for at in range(len(name) - 1):
            slips |= {name[:at] + name[at + 1 :], name[:at] + "q" + name[at:]}
            slips.add(name[:at] + name[at + 1] + name[at] + name[at + 2 :])
        for slip in (slip for slip in slips if slip != name and "." in slip):
            verdict = TABLE.judge(slip, row.place)
            assert verdict is not None and verdict.is_refusal, slip
            meant = verdict.text.partition("did you mean ")[2].removesuffix("?")
            is_ambiguous = {meant, name} == {routes.HOST, routes.HSTS} or len(name.rpartition(".")[2]) <= 3
            assert meant == name or is_ambiguous, slip


@pytest.mark.parametrize(
    ("name", "place", "ending"),
    [
        ("swarm.https.basic_auth", Place.SERVICE, "swarm.http.basic_auth?"),
        ("swarm.https.basicAuth", Place.TASK, "swarm.http.basic_auth?"),
        ("swarm.backups.shedule", Place.SERVICE, "swarm.backup.schedule?"),
        ("swarm.basic_auth", Place.SERVICE, "swarm.http.basic_auth?"),
        ("swarm.router.forward_auth", Place.TASK, "swarm.http.forward_auth?"),
        ("swarm.allow", Place.SERVICE, "swarm.http.allow?"),
        ("swarm.basicauth", Place.SERVICE, "swarm.http.basic_auth?"),
        ("swarm.proxy.basic-auth.users", Place.TASK, "swarm.http.basic_auth?"),
        ("swam.http.auth", Place.SERVICE, "swarm.http.basic_auth?"),
        ("http.forward_auth", Place.TASK, "swarm.http.forward_auth?"),
        ("swarm.routes.admin.allow", Place.SERVICE, "swarm.http.allow?"),
        ("swarm.whitelist", Place.SERVICE, "swarm.http.allow?"),
        ("swarm_http_allow", Place.SERVICE, "swarm.http.allow?"),
        ("swarm.publish.address", Place.TASK, "swarm.publish.addresses?"),
        ("swarm.https.routes.admin.allow", Place.SERVICE, "swarm.http.routes.admin.allow?"),
        ("swarm.http.route.admin.allow", Place.SERVICE, "swarm.http.routes.admin.allow?"),
        ("swarm.http.headers.X-Frame-Options", Place.SERVICE, "swarm.http.header.X-Frame-Options?"),
        ("swarm.backups.keep", Place.MOUNT, "did you mean swarm.backup.keep, which belongs on a service?"),
        ("swarm.jobs.when", Place.SERVICE, "swarm.job.overlap, swarm.job.manual, swarm.job.compose"),
        ("swarm.http.router", Place.SERVICE, "(docker node update --label-add, or swarm_node)"),
        ("swarm.http.access_log", Place.NODE, "swarm_cluster)"),
        ("swarm.content.image", Place.TASK, "internal label, so remove it"),
    ],
)
def test_a_refusal_says_what_to_write(name: str, place: Place, ending: str) -> None:
    verdict = TABLE.judge(name, place)
    assert verdict is not None and verdict.is_refusal and verdict.text.endswith(ending)


@pytest.mark.parametrize(
    ("name", "place"),
    [
        *((f"swarm.{it}", Place.SERVICE) for it in ("cronjob.enable", "autoscaler.maximum", "image", "tcp.port")),
        ("swarm.cronjob.registry-auth", Place.SERVICE),
        *((f"swarm.{it}", Place.TASK) for it in ("task.id", "task.ip", "service.name", "httpd", "run.id")),
        ("swarm.backup.enable", Place.MOUNT),
        ("swarm.role", Place.NODE),
    ],
)
def test_other_names_with_the_prefix_get_a_warning(name: str, place: Place) -> None:
    verdict = TABLE.judge(name, place)
    assert verdict is not None and not verdict.is_refusal


def test_a_warning_names_a_label_with_the_same_ending() -> None:
    verdict = TABLE.judge("swarm.cron", Place.SERVICE)
    assert verdict is not None and verdict.text.endswith("swarm.job.cron?")


@pytest.mark.parametrize("name", ["traefik.swarm.network", "com.docker.swarm.task.id", "swarm", "swarm_volumes", ""])
def test_the_labels_of_others_are_left_alone(name: str) -> None:
    assert [place for place in Place if TABLE.judge(name, place)] == []


@pytest.mark.parametrize("word", ["\x1b[2J\n", "x" * 100_000], ids=["control characters", "long"])
def test_a_message_is_one_short_printable_line(word: str) -> None:
    for name in (f"swarm.{word}", f"swarm.https.header.{word}", f"swarm.job.{word}"):
        verdict = TABLE.judge(name, Place.SERVICE)
        assert verdict is not None and verdict.text.isprintable() and len(verdict.text) < 400
