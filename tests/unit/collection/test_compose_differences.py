"""The table of differences from Compose: its page, its notes in the plan, and the reach of the test that fills it."""

import runpy

import pytest
import yaml

from swarm_client.compose.keys import FILE, SERVICE
from swarm_client.compose.shapes import Fields, Items, KeySupport, Names
from swarm_client.rules.compose_differences import DIFFERENCES
from tests.support.checked_out import ROOT
from tests.support.oracle import rows

from .test_guards import change_project, list_stops, report
from .test_history import shop  # noqa: F401
from .test_other_machines import team  # noqa: F401

# ruff: noqa: F811
NETWORKS = {"default": {"ipam": {"config": [{"subnet": "172.30.0.0/24"}]}}}
REVEALING = {
    "unhealthy": {"web healthcheck": {"test": "true"}},
    "container-name": {"web container_name": "front"},
    "ipv6-only": {"web ports": ["[::]:8080:80"]},
    "stated-owner": {"web secrets": [{"source": "key", "mode": 0o400}]},
    "virtual-address": {"web scale": 2, "./motd": "dns_sd_configs: [names: [web]]"},
    "peer-address": {
        "/ networks": NETWORKS,
        "db networks": {"default": {"ipv4_address": "172.30.0.9"}},
        "db command": "--report-to web",
        "web command": "--trust 172.30.0.9",
    },
    "gateway": {"/ networks": NETWORKS, "web command": "--mail-server 172.30.0.1"},
}
HARMLESS = {
    "web healthcheck": {"test": "true", "disable": True},
    "db healthcheck": {"test": ["NONE"]},
    "web ports": ["[::]:8080:80", "0.0.0.0:8080:80", "[::]:8081:81", "8081:81"],
    "/ networks": NETWORKS,
    "web command": "--trust 172.30.0.1/24 --also 172.30.0.10",
    "web scale": 2,
    "./motd": "dns_sd_configs: [names: [tasks.web]]",
    "db mac_address": "02:42:ac:11:00:02",
    "web secrets": [{"source": "key", "mode": 0o400, "uid": "70"}],
}


def list_written_keys(value, shape, prefix=""):
    if isinstance(shape, Fields) and isinstance(value, dict):
        for name in value.keys() & shape.keys.keys():
            yield prefix + name
            yield from list_written_keys(value[name], shape.keys[name].shape, f"{prefix}{name}.")
    elif isinstance(shape, Items | Names) and isinstance(value, list | dict):
        for item in value.values() if isinstance(value, dict) else value:
            yield from list_written_keys(item, shape.item, prefix)


def test_the_oracle_runs_each_key_that_the_manual_calls_used_as_in_compose():
    """Add a missing key to the project, and let the probe see its effect. Or give it a note in compose/keys.py."""
    list_keys = runpy.run_path(str(ROOT / "docs" / "compose_keys.py"))["keys"]
    files = (ROOT / "tests/support/oracle/project").rglob("*.yaml")
    documents = [yaml.safe_load(file.read_text().replace("!reset", "")) for file in files]
    written = {key for document in documents for key in list_written_keys(document, FILE)}
    listed = [*list_keys(SERVICE, "services."), *list_keys(FILE)]
    assert {path for path, key, _ in listed if key.support is KeySupport.USED and not key.text} - written == set()


def test_the_oracle_looks_for_each_row():
    assert {name for name, patterns in rows.PATTERNS.items() if patterns} == DIFFERENCES.keys()


def test_the_page_of_differences_is_current():
    script = runpy.run_path(str(ROOT / "docs" / "compose_differences.py"))
    assert script["PAGE"].read_text() == script["page"](), "run make reference"


async def list_notes(shop, line):
    return {
        it["Subject"]: it["Fact"] for it in (await report(shop, line))["Findings"] if it["Kind"] == "unlike-compose"
    }


@pytest.mark.parametrize("name", [name for name, row in DIFFERENCES.items() if row.note and not row.stops])
async def test_the_plan_notes_a_difference_only_when_it_creates_the_service(shop, team, name):
    change_project(team, "admin", REVEALING[name])
    note = DIFFERENCES[name].note.format(services="web")
    assert note in await shop("deploy --dry-run")
    assert await list_notes(shop, "deploy") == {name: note}
    change_project(team, "admin", REVEALING[name] | {"web image": "web:2"})
    assert await list_notes(shop, "deploy --dry-run") == {}


@pytest.mark.parametrize("name", [name for name, row in DIFFERENCES.items() if row.stops])
async def test_a_difference_that_breaks_a_new_service_needs_consent_once(shop, team, name):
    change_project(team, "admin", REVEALING[name])
    assert list_stops(await report(shop, "deploy", code=1)) == [f"difference:web.{name}"]
    await shop(f"deploy --allow difference:web.{name}")
    change_project(team, "admin", REVEALING[name] | {"web image": "web:2"})
    assert list_stops(await report(shop, "deploy --dry-run")) == []


@pytest.mark.parametrize(
    ("key", "word", "place"),
    [
        ({"db external_links": ["other_db_1:legacy"]}, "legacy", "web command"),
        ({"db mac_address": "02:42:ac:11:00:02"}, "02:42:AC:11:00:02", "./motd"),
        ({"db networks": {"default": {"ipv6_address": "fd00::5"}}}, "[fd00::5]:53", "./conf/a"),
    ],
)
async def test_an_ignored_key_is_refused_if_a_setting_depends_on_it(shop, team, key, word, place):
    change_project(team, "admin", key | {"./conf/b": f"# {word}"})
    await shop("deploy --dry-run")
    change_project(team, "admin", key | {place: f"connect {word}"})
    assert "depends on this key, which the cluster would ignore" in await shop("deploy", code=1)


async def test_keys_that_cannot_hurt_get_no_note(shop, team):
    change_project(team, "admin", HARMLESS)
    assert await list_notes(shop, "deploy --dry-run") == {}
