"""`swarm deploy SERVICE`, `swarm up`, and the option `services` of swarm_stack."""

import json
import re

import pytest

from swarm_agent.model.objects import Secret, Service
from swarm_client.compose.nodes import Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.translation import translate_project
from swarm_client.deploy.desired import Desired
from swarm_client.deploy.plan.selection import select_services
from swarm_client.resources.origins import Origin, limit_origin

from .test_history import shop  # noqa: F401


@pytest.fixture
def cli(shop):  # noqa: F811
    return shop


def db(version, **more):
    return {"db": {"image": f"db:{version}", **more}}


def translated(folder):
    return translate_project(load_project(Request([str(folder / "compose.yaml")], str(folder), "shop"), Findings()))


async def test_the_other_services_keep_their_specs_and_secrets_and_the_history_says_so(cli):
    await cli.deploy(1, db(1, secrets=["key"]))
    before = cli.spec("db")
    cli.write(2, {**db(2, secrets=["key"]), "new": {"image": "new", "network_mode": "host"}})
    assert "Left as they are: db, new" in await cli("deploy web")
    assert (cli.key(), cli.spec("db"), cli.count(Service), cli.count(Secret)) == ("key 2", before, 2, 2)
    await cli("rollback --yes")
    assert (cli.key(), cli.spec("db")) == ("key 1", before)
    await cli("rollback 2 --yes")
    assert await cli.history("Commit") == ["", "(only web)", "", "(only web)"]


async def test_a_whole_deployment_after_a_partial_one_is_recorded_even_without_changes(cli):
    await cli.deploy(1, db(1))
    cli.write(2, db(1))
    await cli("deploy web")
    for _ in range(2):
        assert "no changes" in await cli("deploy")
    assert await cli.history("Commit") == ["", "(only web)", ""]


def test_a_partial_deployment_still_counts_as_its_commit():
    entry = limit_origin(Origin(commit="abc-dirty"), ["web", "db"])
    assert entry.commit == "abc-dirty (only web, db)" and entry.commit_id == "abc"


async def test_a_dependency_changes_only_if_it_is_named(cli):
    extra = {"other": {"image": "other"}}
    cli.write(1, db(1) | extra, depends_on=["db"])
    refusal = await cli("deploy web", code=1)
    assert "depend" in refusal and "name db." in refusal
    assert re.search(r"web .*wait.* db", await cli("deploy web --no-deps", code=1)) and not cli.count(Secret)
    await cli("deploy web db")
    cli.write(2, db(1) | extra, depends_on=["db"])
    await cli("deploy web")
    before = cli.spec("db")
    cli.write(3, db(3) | extra, depends_on=["db"])
    assert "--no-deps" in await cli("deploy web", code=1) and cli.key() == "key 2"
    await cli("deploy web --no-deps")
    assert (cli.key(), cli.spec("db"), cli.spec().labels["swarm.task.depends_on"]) == ("key 3", before, "db:running")


async def test_a_service_gets_the_same_spec_alone_as_with_the_others(cli):
    """The other service makes it a job, and keeps their common volume from being managed."""
    others = {
        "job": {"image": "job", "volumes": ["a:/a"]},
        "tied": {"image": "tied", "volumes": ["a:/a"], "labels": {"swarm.volumes": "local"}},
    }
    cli.write(1, others, volumes=["a:/a"], depends_on={"job": {"condition": "service_completed_successfully"}})
    for name in ("job", "web", "tied"):
        await cli(f"deploy {name}")
    assert "no changes" in await cli("deploy")


async def test_a_backup_that_the_files_ask_for_is_not_skipped(cli):
    await cli.deploy(1, db(1, volumes=["a:/a"]))
    cli.write(2, db(1, volumes=["a:/a"], labels={"swarm.backup.before": "web"}))
    assert re.search(r"backup .*db before web", await cli("deploy web", code=1))


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("deploy web --prune", "cannot prune"),
        ("deploy web db --prune", "cannot prune"),
        ("deploy wbe", "no service 'wbe'; it has web, db"),
        ("deploy tool", "no active profile"),
        ("up --force-recreate", "swarm restart"),
        ("up -d --scale web=2", "swarm scale"),
        ("up --pull always", "no value"),
    ],
)
async def test_what_cannot_be_done_says_what_to_type_and_changes_nothing(cli, line, words):
    cli.write(1, db(1) | {"tool": {"image": "tool", "profiles": ["tools"]}})
    assert words in await cli(line, code=1) and not cli.count(Service)


async def test_the_other_verbs_of_compose_get_advice_whatever_follows_them(cli):
    assert "swarm deploy --build" in await cli("build --no-cache web", code=2)
    assert "swarm stop" in await cli("-p shop kill -s HUP web", code=2)


async def test_up_deploys_with_the_flags_of_compose(cli):
    cli.write(1)
    assert "Stack shop is running" in await cli("up -d --build --wait --wait-timeout 9 --remove-orphans")


def test_only_the_builds_and_folders_of_the_named_services_travel(cli):
    for name in ("base", "web", "other"):
        (cli.folder / name).mkdir()
        (cli.folder / name / "Dockerfile").write_text("FROM base\n" if name == "web" else f"FROM scratch\n# {name}\n")
    content = {"labels": {"swarm.volumes.content": "/x"}}
    services = {
        name: {"build": name, "image": name, "volumes": [f"./{name}:/x"], **content} for name in ("web", "other")
    }
    services["base"] = {"build": "base", "image": "base"}
    (cli.folder / "compose.yaml").write_text(json.dumps({"services": services}))
    part = select_services(Desired("shop", **translated(cli.folder).desired), ["web"])
    assert sorted(it["folder"] or it["tags"][0] for it in part.builds.values()) == ["base:latest", "web", "web:latest"]
    assert [it["path"] for it in part.folders] == ["web"]


async def test_the_module_deploys_some_services_and_predicts_that(cli, module):
    await cli.deploy(1, db(1))
    before = cli.spec("db")
    cli.write(2, db(2), depends_on=["db"])
    found = translated(cli.folder)
    options = {
        "name": "shop",
        "mode": "compose",
        "definition": {},
        "desired": found.desired,
        "contents": found.contents,
    }
    refusal = (await module("swarm_stack", check=True, services=["web"], **options))["msg"]
    assert "depend" in refusal and "name db" in refusal
    assert "is empty" in (await module("swarm_stack", services=[], **options))["msg"]
    assert "state: present" in (await module("swarm_stack", name="shop", state="absent", services=["web"]))["msg"]
    predicted = await module("swarm_stack", check=True, services=["web"], no_deps=True, **options)
    assert cli.key() == "key 1"
    done = await module("swarm_stack", services=["web"], no_deps=True, **options)
    assert (done["actions"], cli.key(), cli.spec("db")) == (predicted["actions"], "key 2", before)
    assert (await cli.history("Commit"))[-1] == "(only web)"
