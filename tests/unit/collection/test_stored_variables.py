"""What `swarm deploy` and `swarm rollback` do with stored variables, against the agent's front door."""

import json
import re

import pytest

from swarm_agent.manager.releases import quotes
from swarm_agent.manager.releases.readiness import Readiness
from swarm_agent.model.objects import Service
from swarm_agent.status.compose import compose
from swarm_client.compose.finding import complete_request
from swarm_client.compose.nodes import Findings
from swarm_client.compose.project import load_project
from swarm_client.compose.request import Request
from swarm_client.compose.translation import translate_project
from swarm_client.deploy.image.images import BuiltImages
from swarm_client.deploy.progress import FAILED, Status
from swarm_client.deploy.rollout.following import Follower
from swarm_client.project.builder import LocalEngine
from swarm_client.resources.stack_variables import Stored, apply_changes, plan_changes
from tests.unit.collection.test_env_verb import ODD, feed, pipe
from tests.unit.collection.test_history import shop  # noqa: F401

# ruff: noqa: F811


def write(shop, top=(), **services):
    services = {name: {"image": "web", **keys} for name, keys in services.items()}
    (shop.folder / "compose.yaml").write_text(json.dumps({"services": services, **dict(top)}))


def env(shop, name="web"):
    return dict(it.split("=", 1) for it in shop.spec(name).task_template.container_spec.env)


async def test_a_value_reaches_each_kind_of_use_with_every_byte(shop, monkeypatch):
    secrets = {"secrets": {"key": {"environment": "KEY"}}}
    write(
        shop, secrets, web={"environment": ["KEY", "B=${KEY}{{.Task.Slot}}"], "secrets": ["key"], "command": ["$KEY"]}
    )
    feed(monkeypatch, ODD.encode())
    await shop("env set KEY")
    assert "p$a" not in await shop("deploy")
    quoted = ODD.replace("{{", '{{"{{"}}')
    assert env(shop) == {"KEY": quoted, "B": quoted + "{{.Task.Slot}}"} and shop.key() == ODD
    assert shop.spec().task_template.container_spec.args == [ODD]


async def test_the_cluster_ranks_between_the_given_sources_and_dot_env(shop, monkeypatch):
    write(shop, web={"environment": {name: f"${{{name}}}" for name in "ABCD"}})
    await shop("env set A=stored B=stored C=stored")
    (shop.folder / ".env").write_text("A=stale\nB=stale\nC=stored\nD=${B}-local")
    monkeypatch.setenv("A", "exported")
    plan = await shop("deploy")
    assert env(shop) == {"A": "exported", "B": "stored", "C": "stored", "D": "stored-local"}
    assert re.search(r"A: .*environment overrides .*cluster", plan)
    assert re.search(r"B: .*cluster overrides .*\.env", plan) and "D: only in .env" in plan
    assert "C:" not in plan and "stale" not in plan and "exported" not in plan
    await shop("deploy --env-file " + pipe("A=given\nB=given\nD=${C}-given"))
    assert env(shop) == {"A": "exported", "B": "given", "C": "stored", "D": "stored-given"}


async def test_a_pipe_is_read_once_wherever_it_is_named(shop):
    shared = pipe("B=2")
    uses = {"environment": ["A"], "env_file": shared}
    write(shop, web=uses, db=uses)
    await shop(f"deploy --env-file {pipe('A=1')}")
    assert env(shop) == env(shop, "db") == {"A": "1", "B": "2"}
    refusal = await shop("-f - --env-file /dev/stdin config", code=1)
    assert "only one" in refusal and "standard input" in refusal


async def test_a_missing_env_file_gets_only_its_own_variables(shop, monkeypatch):
    write(shop, web={"env_file": ".env"}, db={"env_file": "db.env"}, other={})
    files = {".env": "TOKEN=token\nHOME=/app", "db.env": "ROOT=root"}
    for name, text in files.items():
        (shop.folder / name).write_text(text)
        await shop(f"env import {name}")
    await shop("env set NEW=new ROOT=rotated")
    assert re.search(r"ROOT differs .*db\.env is not used", await shop("deploy"))
    assert [env(shop, it) for it in ("web", "db", "other")] == [
        {"TOKEN": "token", "HOME": "/app", "NEW": "new"},
        {"ROOT": "rotated"},
        {},
    ]
    for name in files:
        (shop.folder / name).unlink()
    plan = await shop("deploy")
    assert "no changes" in plan and re.search(r"db\.env.* service db .*: ROOT\.", plan)
    monkeypatch.setenv("TOKEN", "exported")
    assert re.search(r"TOKEN: .*environment .*not used", await shop("deploy"))
    assert env(shop)["TOKEN"] == "token"
    write(shop, web={"env_file": ".env"}, db={"env_file": "db.env"}, other={"environment": {"T": "$TOKEN"}})
    await shop("deploy")
    assert env(shop)["TOKEN"] == env(shop, "other")["T"] == "exported"


async def test_variables_without_a_file_stand_in_only_where_one_file_can_be_meant(shop):
    write(shop, web={"env_file": ["app.env", {"path": "local.env", "required": False}]})
    await shop("env set A=1")
    await shop("deploy")
    assert env(shop) == {"A": "1"}
    write(shop, web={"env_file": "app.env"}, db={"env_file": "db.env"})
    assert "swarm env import FILE --for db.env" in await shop("deploy", code=1)
    await shop("env set --for app.env B=2")
    await shop("env set --for db.env C=3")
    assert re.search(r"\bA: .*no service", await shop("deploy"))
    assert (env(shop), env(shop, "db")) == ({"B": "2"}, {"C": "3"})


@pytest.mark.parametrize(
    "keys",
    [
        {"environment": {"PASSWORD": "${PW}"}},
        {"environment": ["PASSWORD=${PW:-}"]},
        {"environment": ["PW"]},
        {"environment": ["URL=postgres://app:${PW}@db/app"]},
        {"env_file": "app.env"},
        {"env_file": [{"path": ".env", "required": False}]},
        {"command": "redis-server --requirepass '$PW' --save 60"},
        {"command": ["redis-server", "--requirepass", "$PW"]},
        {"healthcheck": {"test": "check -p${PW}"}},
        {"labels": {"login": "admin:${PW}"}},
        {"volumes": ["/srv/${PW}/data:/data:ro"]},
        {"configs": ["settings"]},
    ],
)
async def test_a_colleague_without_dot_env_empties_nothing_where_nothing_is_stored(shop, keys):
    write(shop, {"configs": {"settings": {"content": "password = ${PW}\n"}}}, web=keys)
    (shop.folder / "app.env").write_text("URL=redis://:${PW}@cache")
    (shop.folder / ".env").write_text("PW=hunter")
    await shop("deploy")
    spec = shop.spec()
    (shop.folder / ".env").unlink()
    told = (await shop("deploy", code=1)).partition("error:")[2]
    assert "--allow empty:" in told and ("PW" in told or "PASSWORD" in told) and "hunter" not in told
    assert shop.spec() == spec
    await shop("deploy --allow-empty")
    assert shop.spec() != spec and "no changes" in await shop("deploy")


@pytest.mark.parametrize(
    "keys",
    [
        {"environment": {"OTHER": "${OTHER:-change me}", "PASSWORD": "${PW:-change me}"}},
        {"environment": ["URL=postgres://app:${PW-hunt}@db/app"]},
        {"env_file": "app.env"},
        {"command": "redis-server --requirepass ${PW:-x} --save 60"},
        {"labels": {"login": "admin:${PW:-x}"}},
        {"configs": ["settings"]},
    ],
)
async def test_the_plan_names_a_variable_whose_default_replaces_the_deployed_value(shop, keys):
    write(shop, {"configs": {"settings": {"content": "password = ${PW:-x}\n"}}}, web=keys)
    (shop.folder / "app.env").write_text("URL=redis://:${PW:-x}@cache")
    (shop.folder / ".env").write_text("PW=hunter")
    assert "empty:PW" not in await shop("deploy --allow-empty")
    (shop.folder / ".env").unlink()
    [warning] = [line for line in (await shop("deploy --allow-empty")).splitlines() if "allowed empty:" in line]
    assert "PW" in warning and "hunter" not in warning
    assert "empty:PW" not in await shop("deploy --allow-empty")


async def test_a_default_that_stays_or_is_new_gets_no_warning(shop):
    """Only OLD loses its value to a default. Its warning shows that the test would see the others."""
    warned = []
    for version, debug, stored in ((1, "false", "OLD=given"), (2, "true", "")):
        keys = {"DEBUG": debug, "CACHE": "${CACHE:-true}", f"NEW{version}": "${N:-1}", "OLD": "${OLD:-fallback}"}
        write(shop, web={"environment": keys, "command": f"serve ${{N:-1}} --version {version}"})
        (shop.folder / ".env").write_text(stored)
        warned.append(re.findall(r"allowed empty:(\w+)", await shop("deploy --allow-empty")))
    assert warned == [[], ["OLD"]]
    assert env(shop) == {"DEBUG": "true", "CACHE": "true", "NEW2": "1", "OLD": "fallback"}


async def test_many_defaults_do_not_hide_an_empty_variable(shop):
    write(shop, web={"command": "serve " + "--flag ${N:-1} " * 30 + "--password=${PW}"})
    await shop("deploy --env-file " + pipe("PW=hunter"))
    assert "--allow empty:PW" in await shop("deploy", code=1)


@pytest.mark.parametrize("before", ["ps", "down"])
async def test_an_empty_or_missing_variable_does_not_empty_a_secret(shop, before):
    write(shop, {"secrets": {"key": {"environment": "KEY"}}}, web={"secrets": ["key"]})
    await shop("deploy --env-file " + pipe("KEY=hunter"))
    await shop(before)
    assert "KEY is not set" in await shop("deploy", code=1)
    for text in ("KEY=", "KEY=' '", "KEY=${UNSET}"):
        assert re.search(r"secrets\.key: .*--allow empty:KEY", await shop("deploy --env-file " + pipe(text), code=1))
    await shop("deploy --allow-empty --env-file " + pipe("KEY="))
    assert "no changes" in await shop("deploy --env-file " + pipe("KEY="))


@pytest.mark.parametrize("before", ["A=1", "PW=hunter1"])
async def test_a_deployment_that_has_waited_does_not_undo_a_new_value(shop, monkeypatch, before):
    def rotate_meanwhile(follower, *_arguments):
        apply_changes(follower.client, "shop", plan_changes({}, {"PW": Stored("hunter2")}), "a colleague")

    write(shop, web={"environment": ["PW"]})
    await shop(f"env set {before}")
    monkeypatch.setattr(Follower, "await_turn", rotate_meanwhile)
    assert re.search(r"stored variables .*changed", await shop("deploy", code=1)) and not shop.count(Service)
    await shop("deploy")
    assert env(shop) == {"PW": "hunter2"}


@pytest.mark.parametrize("before", ["ps", "down"])
async def test_one_stored_variable_does_not_pass_for_a_whole_missing_file(shop, before):
    write(shop, web={"env_file": ".env"})
    (shop.folder / ".env").write_text("KEY=hunter\nAUTH=1")
    await shop("deploy")
    await shop(before)
    (shop.folder / ".env").unlink()
    await shop("env set LOG=debug")
    assert re.search(r"never .*imported.* AUTH, KEY", await shop("deploy", code=1))
    await shop("env import --for .env " + pipe("KEY=hunter"))
    refusal = await shop("deploy", code=1)
    assert "would lose AUTH." in refusal and "swarm env import .env" in refusal
    await shop("deploy --allow-empty")
    assert "warning" not in await shop("deploy")


async def test_the_quoted_log_of_a_failed_task_has_no_stored_value(shop, monkeypatch):
    for version in (1, 2):
        write(shop, web={"environment": {"URL": f"app:$PW@db{version}"}})
        await shop("env set PW=hunter")
        await shop("deploy")
    monkeypatch.setattr(Readiness, "compute_status", lambda *_: Status(FAILED, "it ended"))
    monkeypatch.setattr(quotes, "describe_failure", lambda *_, **__: ["cannot connect to app:hunter@db"])
    for line in ("deploy --json", "rollback 1 --yes --json"):
        told = await shop(line, code=1)
        assert "app:[the value of PW]@db" in told and "hunter" not in told


async def test_a_variable_that_was_always_empty_stops_no_other_change(shop):
    for version in (1, 2):
        keys = {"URL": f"redis://:${{PW}}@cache/{version}", f"NEW{version}": "$PW", f"GONE{version}": "x"}
        write(shop, web={"environment": keys, "command": f"serve --workers {version} --verbose $MORE"})
        await shop("deploy")
    assert env(shop) == {"URL": "redis://:@cache/2", "NEW2": "", "GONE2": "x"}


async def test_the_stop_holds_after_down_and_for_an_empty_secret_of_a_pipeline(shop, monkeypatch):
    write(shop, web={"environment": {"PASSWORD": "${PW}"}})
    await shop("env set PW=hunter")
    monkeypatch.setenv("PW", "")
    assert re.search(r"PW .*empty.*environment.*overrides", await shop("deploy", code=1))
    monkeypatch.delenv("PW")
    for line in ("deploy", "down", "env rm PW"):
        await shop(line)
    assert "empty PASSWORD" in await shop("deploy", code=1)


async def test_the_module_stops_before_it_empties_a_variable(upgraded, module, tmp_path):
    def desired(value):
        request = Request([{"services": {"web": {"image": "web", "environment": {"A": value}}}}], str(tmp_path), "s")
        return translate_project(load_project(request, Findings())).desired

    options = {"name": "s", "mode": "compose", "definition": {}, "contents": {}, "wait": False}
    assert (await module("swarm_stack", desired=desired("1"), **options))["changed"]
    assert "empty A" in (await module("swarm_stack", desired=desired("$A"), **options))["msg"]
    assert (await module("swarm_stack", desired=desired("$A"), allow_empty=True, **options))["changed"]


async def test_no_plan_error_or_page_shows_an_old_or_a_new_value(shop):
    keys = {"command": "serve -p $PW", "labels": {"login": "admin:$PW", "team": "shop"}, "secrets": ["key"]}
    write(shop, {"secrets": {"key": {"environment": "PW"}}}, web={**keys, "environment": {"URL": "db:$PW", "B": "$B"}})
    await shop("env set B={{b}}")
    told = []
    for line in ("env set PW=hunter1", "deploy", "env set PW=hunter2", "deploy", "rollback -y", "history --json"):
        told.append(await shop(line, code=int(line == "rollback -y")))
    assert "~     env: URL" in told[3] and "env: B" not in told[3] and "args: (hidden, new)" in told[3]
    assert re.search(r"web .*back: URL, secret key\.", told[4]) and "stored value of PW." in told[4]
    await shop("deploy")
    view = shop.door.store.view()
    told.append(compose(view, view.by_name(Service, "shop_web")))
    for wrong in ({"cpus": "$PW"}, {"restart": "$PW"}, {"labels": {"swarm.task.shm_size": "$PW"}}):
        write(shop, web=wrong)
        told.append(await shop("deploy", code=1))
        assert "${PW}" in told[-1]
    assert "hunter" not in "".join(told)


@pytest.mark.parametrize(
    ("keys", "top"),
    [
        ({"env_file": "$X"}, {}),
        ({"label_file": "$X"}, {}),
        ({"volumes": ["${X:-./data}:/data"]}, {}),
        ({"build": "${X:-.}"}, {}),
        ({"build": {"context": ".", "dockerfile": "$X"}}, {}),
        ({"extends": {"file": "$X", "service": "web"}}, {}),
        ({"environment": ["${X:-A}"]}, {}),
        ({"secrets": ["key"]}, {"secrets": {"key": {"file": "$X"}}}),
        ({"secrets": ["key"]}, {"secrets": {"key": {"environment": "$X"}}}),
        ({}, {"include": ["$X"]}),
    ],
)
async def test_a_stored_variable_chooses_nothing_on_the_deploying_machine(shop, keys, top):
    private = shop.folder.parent / "private"
    private.write_text("A=1")
    write(shop, top, web=keys)
    await shop(f"env set X={'HOME' if 'environment' in str([keys, top]) else private}")
    assert re.search(r"stored variable .*path", await shop("deploy", code=1)) and not shop.count(Service)


async def test_a_stored_path_counts_if_this_machine_agrees_or_has_nothing_there(shop):
    write(shop, web={"volumes": ["$DATA:/data"]})
    await shop("env set DATA=./library")
    assert f"{shop.folder}/library" in await shop("config --stored")
    (shop.folder / "library").mkdir()
    await shop("config --stored", code=1)
    (shop.folder / ".env").write_text("DATA=./library")
    await shop("config --stored")


def test_a_stored_variable_stays_out_of_the_environment_of_a_build(tmp_path):
    build = {"dockerfile_inline": "FROM base", "secrets": ["key"], "args": ["TOKEN"]}
    definition = {"services": {"web": {"build": build}}, "secrets": {"key": {"environment": "DOCKER_HOST"}}}
    stored = {"DOCKER_HOST": Stored("elsewhere"), "TOKEN": Stored("hunter")}
    request = complete_request(
        Request([definition], str(tmp_path), "s"), str(tmp_path), [], Findings(), lambda _stack: stored
    )
    found = translate_project(load_project(request, Findings()))
    [build] = found.builds.values()
    assert (
        build.environment == {"SWARM_SECRET_DOCKER_HOST": "elsewhere"} and "--build-arg=TOKEN=hunter" in build.arguments
    )
    assert found.desired["variables"]["build_notes"][0].startswith("TOKEN: ")


async def test_no_build_warns_of_the_arguments_that_only_the_cluster_has(shop, monkeypatch):
    image = {"Id": "sha256:" + "1" * 64, "Created": "2100-01-01T00:00:00Z"}
    monkeypatch.setattr(LocalEngine, "inspect_image", lambda _self, _name: image)
    monkeypatch.setattr(BuiltImages, "_inspect_image", lambda _self, _name: None)  # the manager has no engine here
    arguments = ["FLAVOR", "URL=https://${SITE}/", "SAME", "FIXED=1"]
    write(shop, web={"build": {"dockerfile_inline": "FROM base", "args": arguments}})
    await shop("env set FLAVOR=prod SITE=a SAME=1 OTHER=1")
    monkeypatch.setenv("SAME", "1")
    plan = await shop("deploy --no-build --dry-run")
    assert "may lack FLAVOR, SITE:" in plan and "visible in" not in plan
    built = json.loads(await shop("config --stored --json"))["services"]["web"]["build"]
    assert built["args"] == {"FLAVOR": "prod", "URL": "https://a/", "SAME": "1", "FIXED": "1"}


async def test_a_service_deploys_alone_beside_a_build_with_stored_arguments(shop):
    write(shop, web={"build": {"dockerfile_inline": "FROM base", "args": ["FLAVOR"]}}, db={"image": "db:1"})
    await shop("env set FLAVOR=prod")
    assert "shop_web" not in await shop("deploy db")


async def test_config_gives_compose_no_null_in_a_port_or_mount(shop):
    write(shop, web={"ports": ["80", "81:80"], "volumes": ["/data"]})
    assert "null" not in await shop("config --stored")


async def test_a_build_secret_can_stay_out_of_every_env_file(shop):
    build = {"dockerfile_inline": "FROM base", "secrets": ["key"]}
    write(shop, {"secrets": {"key": {"environment": "TOKEN"}}}, web={"build": build, "env_file": ".env"})
    await shop("env set A=1")
    assert "TOKEN is not set" in await shop("deploy --dry-run", code=1)
    await shop("env set TOKEN=hunter --for /dev/null")
    assert json.loads(await shop("config --stored --json"))["services"]["web"]["environment"] == {"A": "1"}


async def test_the_name_of_a_stack_does_not_come_from_the_cluster(shop):
    write(shop, {"name": "shop${STAGE:-}"}, web={"environment": {"A": "$PW"}})
    (shop.folder / ".env").write_text("STAGE=-live\nPW=hunter")
    assert "--project-name shop-live" in await shop("env import .env")
    (shop.folder / ".env").unlink()
    output = await shop("deploy --dry-run")
    assert "shop-live" in output and "--project-name" in output
    await shop("env set STAGE=-live")
    refusal = await shop("deploy", code=1)
    assert "cannot choose" in refusal and "--project-name" in refusal
    assert "service shop-live_web" in await shop("deploy -p shop-live")


async def test_config_reads_the_cluster_only_when_asked(shop):
    write(shop, web={"environment": {"A": "${PW:?}"}})
    await shop("env set PW=hunter")
    assert "--stored" in await shop("config", code=1)
    assert "A: hunter" in await shop("config --stored")


@pytest.mark.parametrize(
    ("web", "code", "advises"),
    [
        ({"environment": {"A": "${PW}"}}, 0, True),
        ({"env_file": "optional.env"}, 0, True),
        ({"env_file": "required.env"}, 1, True),
        ({"environment": {"A": "${PW:-default}"}}, 0, False),
        ({"this is not set": "a wrong key"}, 1, False),
    ],
)
async def test_config_advises_stored_variables_only_if_one_is_missing(shop, web, code, advises):
    (shop.folder / "optional.env").write_text("A=${PW}\n")
    (shop.folder / "required.env").write_text("A=${PW:?}\n")
    write(shop, web=web)
    assert ("--stored" in await shop("config", code=code)) is advises


async def test_a_variable_is_not_blamed_for_the_change_of_its_neighbour(shop):
    write(shop, {}, web={"command": "sh -c 'sleep ${WAIT:-0}; exit ${CODE:-0}'"})
    for values, blamed in (("", []), ("WAIT=25", []), ("", ["WAIT"]), ("CODE=3", []), ("", ["CODE"])):
        (shop.folder / ".env").write_text(values)
        told = await shop("deploy --allow-empty")
        assert re.findall(r"allowed empty:(\w+)", told) == blamed, values
