"""Previews from the command and the modules to the store. tests/unit/backups has their data."""

import asyncio
import base64
import json
import random
import re
import subprocess
from functools import partial

import pytest

from swarm_agent.manager.previews import removal
from swarm_agent.model.kinds import KINDS
from swarm_agent.model.objects import Network, Secret, Service
from swarm_agent.model.stack.previews import Preview, PreviewSetup
from swarm_agent.model.volume.volume_labels import BESIDE
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.status import previews as rows
from swarm_agent.status.schema import Problem
from swarm_cli.project import deploy
from swarm_client.api.client import Client
from swarm_client.api.errors import ApiError
from swarm_client.compose.finding import complete_request
from swarm_client.compose.nodes import Findings
from swarm_client.compose.previews import load_preview
from swarm_client.compose.request import Request
from swarm_client.compose.translation import translate_project
from swarm_client.resources.patch import write
from swarm_client.resources.previews import PATH
from swarm_client.rules.preview_names import name_stack, read_stack, rename_volume, shorten_branch
from tests.unit.api.kit import NODE_ID

from .test_history import shop
from .test_verbs_with_key import change_grant, ci

__all__ = ["ci", "shop"]

STACK = "com.docker.stack.namespace"
MAIN_ROUTE = {"swarm.http.host": "shop.test"}
PROJECT = """
services:
  web:
    image: web:1
    ports: ["8080:80"]
    environment: {MAIL: "${MAIL:-none}", URL: "${URL:-}"}
    secrets: [key]
    networks: [back]
    mem_reservation: 2g
    labels: {traefik.http.routers.shop.rule: Host(`shop.test`)}
    deploy:
      replicas: 3
      labels:
        swarm.http.host: shop.test,www.shop.test
        swarm.http.redirect_from: old.test
        swarm.http.allow: 10.0.0.0/8
        swarm.http.routes.api.host: api.shop.test
        swarm.http.routes.api.header.X-Robots-Tag: all
  db:
    image: db:1
    mem_limit: 64m
    volumes: ["data:/data"]
    labels: {swarm.backup.repository: cluster, swarm.backup.password: key}
jobs:
  invoices:
    image: web:1
    triggers: {schedule: [{cron: "@daily", missed_fires: skip}]}
volumes: {data: {name: orders}}
networks: {back: {name: backend}}
secrets: {key: {environment: KEY, name: the_key}}
"""


@pytest.fixture(autouse=True)
async def set_up(shop, ci):
    (shop.folder / "compose.yaml").write_text(PROJECT)
    (shop.folder / ".env").write_text("KEY=of-production\nMAIL=of-production\nEXTRA=of-production\n")
    await shop("preview set shop --domain preview.test --limit 2")
    assert "warning" not in await shop("-p shop-previews env set KEY=of-previews URL=${SWARM_PREVIEW_URL}/app")
    await change_grant(ci, stacks=["shop-previews"])


def read_spec(shop, name):
    return shop.door.store.view().by_name(Service, name).spec


def list_objects(shop):
    return {(kind.KIND, it.id) for kind in KINDS for it in shop.door.store.view().all(kind)}


async def finish_removal(shop, stack):
    await shop.door.call("DELETE", f"{PATH}/{stack}")
    await shop.door.store.update(partial(removal.finish_removal, stack=stack, rng=random.Random()))


async def test_unchanged_files_give_a_confined_copy_whose_removal_leaves_nothing(shop, ci, monkeypatch):
    await shop("env import .env")
    await shop("deploy")
    monkeypatch.setenv("MAIL", "of-production")
    before, production = list_objects(shop), shop.spec()
    assert "shop--a_web" in await ci("deploy --preview a --dry-run") and list_objects(shop) == before
    told = await ci("deploy --preview a")
    assert (
        "does not get MAIL" in told
        and "ports, reservations, swarm.http.redirect_from" in told
        and "schedule of" in told
    )
    assert "write a" in await ci("preview rm shop--a", code=1)
    web, db, view = read_spec(shop, "shop--a_web"), read_spec(shop, "shop--a_db"), shop.door.store.view()
    container = web.task_template.container
    assert {"MAIL=none", "URL=https://a.preview.test/app", "SWARM_PREVIEW=a"} < set(container.env)
    assert base64.b64decode(view.get(Secret, container.secrets[0].secret_id).spec.data) == b"of-previews"
    assert view.get(Network, web.task_template.networks[0].target).spec.name == "shop--a_back"
    assert db.task_template.container.mounts[0].source == "shop--a_orders"
    assert [it.task_template.resources.limits.memory_bytes >> 20 for it in (web, db)] == [1024, 64]
    assert web.labels["swarm.http.allow"] == "10.0.0.0/8"
    assert read_spec(shop, "shop--a_invoices").labels["swarm.job.cron"] == "@manual"
    [listed], [row] = json.loads(await ci("preview ls --json")), rows.list_rows(view)
    assert listed["URLs"] == row.urls == ["https://a.preview.test/", "https://api.a.preview.test/"]
    for kind, name, is_silent in (
        ("route", "a.preview.test/x", 1),
        ("service", web.name, 1),
        ("route", "shop.test", 0),
    ):
        assert rows.is_of_preview(view, Problem(kind=kind, id="", name=name, text="")) == is_silent
    for line in ("ps", "deploy", "env ls"):
        assert "not for shop" in await ci(line, code=1)
    await finish_removal(shop, "shop--a")
    assert list_objects(shop) ^ before == {("log purge", "shop--a")} and shop.spec() == production


async def test_the_branchs_file_counts_and_the_verbs_work(shop, ci):
    await ci("deploy --preview a")
    (shop.folder / "compose.yaml").write_text("services: {web: {image: 'web:2', env_file: .env}}")
    await ci("deploy --preview a")
    environment = read_spec(shop, "shop--a_web").task_template.container.env
    assert shop.count(Service) == 1 and "KEY=of-previews" in environment and "production" not in str(environment)
    for line in ("rollback --yes", "restart", "stop web", "start", "ps", "history", "explain web", "job ls"):
        await ci(f"--preview a {line}")
    assert shop.count(Service) == 3 and "KEY" in await ci("--preview a env ls")
    assert "one replica" in await ci("--preview a scale web=2", code=1)
    assert "-p shop-previews" in await ci("--preview a env set A=b", code=1)


async def test_an_administrator_cannot_write_past_the_rules(shop):
    await shop("deploy")
    await shop("deploy --preview a")
    container, own = "TaskTemplate.ContainerSpec", (await shop.door.call("GET", "/services/shop--a_web"))[1]
    theirs = (await shop.door.call("GET", "/services/shop_web"))[1]["Spec"]["TaskTemplate"]
    volume = {"Type": "volume", "Target": "/x", "VolumeOptions": {"Labels": {STACK: "shop--a"}}}
    changes = [
        ("Mode.Replicated.Replicas", 2),
        ("EndpointSpec.Ports", [{"TargetPort": 80}]),
        ("TaskTemplate.Resources.Limits.MemoryBytes", 0),
        ("TaskTemplate.Resources.Limits.MemoryBytes", 2**31),
        ("TaskTemplate.Resources.Reservations", {"MemoryBytes": 2**25}),
        ("TaskTemplate.Networks", theirs["Networks"]),
        (f"{container}.Secrets", theirs["ContainerSpec"]["Secrets"]),
        (f"{container}.Image", "swarm-build/shop:1"),
        (f"{container}.OomScoreAdj", 0),
        (f"{container}.CapabilityAdd", ["NET_ADMIN"]),
        (f"{container}.Mounts", [{"Type": "bind", "Source": "/srv", "Target": "/x"}]),
        (f"{container}.Mounts", [volume | {"Source": "orders"}]),
        (f"{container}.Mounts", [volume | {"Source": "shop--a_unmanaged"}]),
    ]
    for label, text in (
        ("swarm.http.host", "shop.test"),
        ("swarm.http.redirect_from", "more.a.preview.test"),
        ("swarm.http.header.x-robots-tag", "all"),
        ("swarm.backup.schedule", "@daily"),
        ("traefik.enable", "true"),
        (STACK, "shop"),
    ):
        changes.append(("Labels", own["Spec"]["Labels"] | {label: text}))
    for path, value in changes:
        spec = json.loads(json.dumps(own["Spec"]))
        write(spec, path, value)
        answer = await shop.door.call("POST", f"/services/shop--a_web/update?version={own['Version']['Index']}", spec)
        assert answer[0] == 403, (path, value, answer)
    job = (await shop.door.call("GET", "/services/shop--a_invoices"))[1]["Spec"] | {"Name": "shop--a_mails"}
    job["Labels"]["swarm.job.cron"] = "@daily"
    assert "has a schedule" in str(await shop.door.call("POST", "/services/create", job))
    for kind in ("secrets", "configs", "networks"):
        for name, stack in (("shop_x", "shop--a"), ("shop--a_x", "shop"), ("shop--b_x", "shop--b")):
            body = {"Name": name, "Labels": {STACK: stack}}
            body |= {"Driver": "overlay"} if kind == "networks" else {"Data": "YQ=="}
            assert (await shop.door.call("POST", f"/{kind}/create", body))[0] == 403


async def test_a_refused_preview_takes_no_place_and_the_set_up_can_allow_a_harmless_privilege(shop, ci):
    shop.write(1, volumes=["/srv:/srv"], cap_add=["NET_ADMIN"])
    for user in (shop, ci):
        told = await user("deploy --preview a", code=1)
        assert "host's path /srv" in told and "--allow capability=NET_ADMIN" in told and "bind=" not in told
        assert shop.door.store.view().get(Preview, "shop--a").is_removed
        await finish_removal(shop, "shop--a")
    await shop("preview set shop --allow bind=/srv", code=1)
    await shop("preview set shop --allow capability=NET_ADMIN")
    (shop.folder / "prod.env").write_text("A=of-production")
    shop.write(1, cap_add=["NET_ADMIN"], env_file="prod.env")
    assert "--allow untracked:prod.env" in await ci("deploy --preview a --dry-run", code=1)
    await ci("deploy --preview a --allow untracked:prod.env")


async def test_an_env_file_in_a_build_context_needs_consent(shop):
    (shop.folder / "Dockerfile").write_text("FROM scratch\nCOPY . .")
    shop.write(1, build=".")
    assert re.search("dockerignore.* --allow untracked:.env", await shop("deploy --preview a --dry-run", code=1))
    (shop.folder / ".dockerignore").write_text(".env")
    await shop("deploy --preview a --dry-run")


@pytest.mark.parametrize("count", [1, 120], ids=["as configs", "as an image"])
@pytest.mark.parametrize("repositories", [["."], ["conf", "."]], ids=["plain", "in a submodule"])
async def test_an_ignored_file_in_a_mounted_folder_needs_consent(shop, count, repositories):
    (shop.folder / "conf").mkdir()
    for name in (*range(count), "key.pem"):
        (shop.folder / f"conf/{name}").write_text("x")
    shop.write(1, volumes=["./conf:/conf:ro"])
    for repository in (shop.folder / name for name in repositories):
        (repository / ".gitignore").write_text("*.pem\n.env")
        for line in ("init", "add .", "-c user.name=a -c user.email=a@a.test commit -m a"):
            await asyncio.to_thread(subprocess.check_output, ["git", *line.split()], cwd=repository)
    told = await shop("deploy --preview a --dry-run", code=1)
    assert set(re.findall(r"untracked:([\w/.]*\w)", told)) == {"conf/key.pem"}
    await shop("deploy --preview a --dry-run --allow untracked:conf/key.pem")


async def test_the_previews_variables_win_and_can_name_each_services_url(shop):
    (shop.folder / "prod.env").write_text("KEY=of-production")
    api = {"image": "api:1", "labels": {"swarm.http.host": "api.shop.test"}}
    environment = {"A": "${API}", "B": "${SWARM_PREVIEW_URL_API:?}"}
    shop.write(1, {"api": api}, env_file="prod.env", environment=environment, labels={"swarm.http.host": "shop.test"})
    await shop("-p shop-previews env set API=${SWARM_PREVIEW_URL_API}/v1")
    await shop("deploy --preview a --allow untracked:prod.env")
    wanted = {"A=https://api.a.preview.test/v1", "B=https://api.a.preview.test", "KEY=of-previews"}
    assert wanted < set(read_spec(shop, "shop--a_web").task_template.container.env)
    await shop("-p shop-previews env set API=$SWARM_PREVIEW_URL_APP/${SWARM_PREVIEW:-x}")
    assert "API names SWARM_PREVIEW_URL_APP" in await shop("deploy --preview a --allow untracked:prod.env")
    assert "A=https://a.preview.test/a" in read_spec(shop, "shop--a_web").task_template.container.env


async def test_no_advice_leads_to_productions_variables(shop):
    shop.write(1, env_file=[".env", "missing.env"])
    told = await shop("deploy --preview a", code=1)
    shop.write(1, environment={"URL": "${URL}"})
    assert "has no URL" in await shop("deploy --preview a")
    await shop("-p shop-previews env rm URL")
    told += await shop("deploy --preview a", code=1)
    assert "`swarm env" not in told and "-p shop-previews env import" in told and "--allow empty:URL" in told


async def test_a_service_names_the_volumes_that_a_later_one_mounts_with_its_own(shop):
    shop.write(1, {"migrate": {"image": "web:1", "volumes": ["a:/a"]}}, volumes=["a:/a", "b:/b"])
    await shop("deploy --preview x")
    assert [read_spec(shop, f"shop--x_{it}").labels.get(BESIDE) for it in ("migrate", "web")] == ["shop--x_b", None]
    for name in ("shop--x_a", "shop--x_b"):
        volume = Volume(id=name, name=name, node_id=NODE_ID, hostname="host1", labels={STACK: "shop--x"})
        await shop.door.store.update(lambda tx, volume=volume: tx.create(volume))
    assert "no changes" in await shop("deploy --preview x --dry-run")


def test_a_volumes_key_may_contain_the_seeds_name():
    assert rename_volume("shop_shop_data", "shop", "shop--a") == "shop--a_shop_data"
    for name, renamed in (("shopdata", "shop--a_shopdata"), ("up_{}", "shop--a_up_shop"), ("shop_{}", "shop--a_shop")):
        assert {rename_volume(name.format(it), "shop", "shop--a") for it in ("shop", "shop--a")} == {renamed}


async def test_a_dry_run_accepts_a_new_name_within_the_budget_of_certificates(shop, ci):
    await shop("preview set shop --domain preview.example.com --certificates 2")
    await ci("deploy --preview a")
    shop.write(1, {"admin": {"image": "web:1", "labels": {"swarm.http.host": "a.shop.test"}}}, labels=MAIN_ROUTE)
    assert "2 of their 2 certificates" in await ci("deploy --preview a --dry-run", code=1)
    await shop("preview set shop --certificates 3")
    before = shop.door.store.view().all(Preview)
    for user in (shop, ci):
        assert "shop--a_admin" in await user("deploy --preview a --dry-run")
    assert shop.door.store.view().all(Preview) == before


async def test_a_key_cannot_try_the_previews_of_another_project(shop, ci):
    await shop("preview set blog --domain blogs.test")
    request = {"Preview": {"Project": "blog", "Branch": "a"}}
    with pytest.raises(ApiError, match="not for blog-previews"):
        await asyncio.to_thread(Client(str(ci.door.path)).post, "/swarm-agent/v1/validate", request)


async def test_a_refusal_says_what_the_branch_can_do(shop):
    shop.write(1, volumes=["/srv:/srv"])
    assert "compose.preview.yaml" in await shop("deploy --preview a", code=1)
    shop.write(1, {"s" * 40: {"image": "web:1"}})
    assert "shorter name" in await shop("deploy --preview feature/long-name-of-a-branch", code=1)


async def test_the_hosts_time_zone_needs_no_change_of_the_files(shop, ci):
    shop.write(1, volumes=["/etc/localtime:/etc/localtime:ro", "/etc/timezone:/etc/timezone:ro"])
    assert "leaves out: /etc/timezone of web" in await ci("deploy --preview a")
    assert [it.source for it in read_spec(shop, "shop--a_web").task_template.container.mounts] == ["/etc/localtime"]


async def test_a_variable_with_productions_name_gives_a_warning(shop):
    environment = {"API": "https://${SITE:-shop.test}/v1", "FROM": "mail@shop.test", "CDN": "https://cdn.shop.test"}
    shop.write(1, labels=MAIN_ROUTE, environment=environment)
    assert "production's name shop.test is in API of web. " in await shop("deploy --preview a")


async def test_a_new_preview_with_a_local_image_has_a_dry_run(shop):
    shop.write(1, pull_policy="never")
    assert "+ service shop--a_web" in await shop("deploy --preview a --dry-run")


async def test_two_volumes_do_not_become_one(shop):
    project = "services: {web: {image: 'web:1', volumes: ['data:/a', 'old:/b']}}\nvolumes: {data: {}, old: {name: %s}}"
    (shop.folder / "compose.yaml").write_text(project % "data")
    assert "volumes data and old would both become" in await shop("deploy --preview a", code=1)
    (shop.folder / "compose.yaml").write_text(project % "'${COMPOSE_PROJECT_NAME}_data'")
    await shop("deploy --preview a --dry-run")


async def test_a_new_seed_renames_no_volume_of_an_existing_preview(shop):
    (shop.folder / "compose.yaml").write_text(PROJECT.replace("name: orders", "name: 'data-${COMPOSE_PROJECT_NAME}'"))
    await shop("deploy --preview a")
    await shop("preview set shop --seed shop-staging")
    assert "no changes" in await shop("deploy --preview a --dry-run")


async def test_a_lower_memory_limit_keeps_the_way_back(shop, ci):
    await ci("deploy --preview a")
    await shop("preview set shop --memory 256M")
    for line, megabytes in (("deploy", 256), ("rollback --yes", 1024)):
        await ci(f"{line} --preview a")
        assert read_spec(shop, "shop--a_web").task_template.resources.limits.memory_bytes >> 20 == megabytes


async def test_at_the_limits_existing_previews_still_update(shop, ci):
    await shop("preview set shop --domain preview.example.com --certificates 2")
    shop.write(1, labels={"swarm.http.host": "shop.test"})
    await ci("deploy --preview a")
    await ci("deploy --preview b")
    assert "limit of 2 previews: a and b" in await ci("deploy --preview c", code=1)
    await finish_removal(shop, "shop--b")
    assert "2 of their 2 certificates" in await ci("deploy --preview c", code=1)
    await ci("deploy --preview b")
    shop.write(2, labels={"swarm.http.host": "shop.test"})
    await ci("deploy --preview a")
    assert read_spec(shop, "shop--a_web").task_template.container.image.startswith("web:2")


async def test_a_slow_deployment_does_not_revive_a_removed_preview(shop, ci, monkeypatch):
    monkeypatch.setattr(deploy._Terminal, "show_plan", lambda *_: Client(str(shop.door.path)).delete(f"{PATH}/shop--a"))
    for user in (shop, ci):
        assert "was removed during this deployment" in await user("deploy --preview a", code=1)
        await finish_removal(shop, "shop--a")
        assert [shop.count(kind) for kind in (Service, Secret, Preview)] == [0, 0, 0]


async def test_no_ordinary_stack_becomes_a_preview(shop, ci):
    shop.write(1, labels={"swarm.http.host": "www.${COMPOSE_PROJECT_NAME}.test"})
    for stack in ("shop-staging", "blog--old"):
        await shop(f"-p {stack} deploy")
    services = shop.door.store.view().all(Service)
    await ci("deploy --preview staging")
    for stack in ("shop--staging", "shop-staging", "blog--old"):
        await finish_removal(shop, stack)
    assert "blog--old" in await shop("preview set blog --domain blogs.test", code=1)
    for domain in ("shop-staging.test", "www.shop-staging.test"):
        assert "lies in" in await shop(f"preview set shop --domain {domain}", code=1)
    await ci("deploy --preview a")
    for stack in ("shop--x", "shop--a"):
        assert (await shop(f"-p {stack} deploy", code=1)).strip().endswith("deploy --preview BRANCH`")
    await finish_removal(shop, "shop--a")
    assert "reserved" in await ci("-p shop-previews deploy", code=1)
    assert "access key ci" in await shop("preview off shop", code=1)
    assert shop.door.store.view().all(Service) == services


async def test_branches_get_valid_and_different_names(shop):
    branches = ["feature/Über_long-name", "feature/uber-long-name", "a/b", "a-b", "A-b", "a--b", "日本", "-", "x" * 99]
    branches += [shorten_branch("shop", "a/b"), "x" * 98]
    stacks = {name_stack("shop", branch) for branch in branches}
    assert len(stacks) == len(branches)
    assert all(re.fullmatch(r"shop-(-[a-z0-9]+)+", it) and read_stack(f"{it}_a.b") == it[:30] for it in stacks)
    assert name_stack("shop", "U\u0308") == name_stack("shop", "Ü")
    assert "https://feature-uber-lo-" in await shop(f"deploy --preview {branches[0]}")


@pytest.mark.parametrize(
    "name", ["{}_data", "{}.uploads", "{}-data", "up_{}", "a-{}-b", "orders", "shop-staging-orders"]
)
def test_the_seeds_volume_becomes_the_one_that_the_branch_mounts(name):
    """A volume's name may contain ${COMPOSE_PROJECT_NAME}."""
    names = {rename_volume(name.format(stack), "shop-staging", "shop--a") for stack in ("shop-staging", "shop--a")}
    assert [read_stack(it) for it in names] == ["shop--a"]


async def test_the_modules_set_up_deploy_and_remove_with_check_mode(shop, module):
    settings = {"project": "shop", "domain": "other.test", "seed": "shop-staging"}
    assert "can be read by" in str((await module("swarm_preview", check=True, **settings))["warnings"])
    assert shop.door.store.view().get(PreviewSetup, "shop").settings.domain == "preview.test"
    shop.write(1)
    stack = partial(module, "swarm_stack", name="shop", preview="a", mode="compose", definition={"x": 1})
    for check, changed, count in ((True, True, 0), (False, True, 1), (True, False, 1), (False, False, 1)):
        target = (await stack(recall=True, desired={"target": True}))["preview_target"]
        request = complete_request(Request([], "", "shop"), str(shop.folder), [], Findings())
        found = translate_project(load_preview(request, target, {}, {}, Findings()))
        found.desired["variables"]["digest"] = ""  # the action plugin would have read the stored variables
        result = await stack(check=check, desired=found.desired, contents=found.contents, wait=False)
        assert (result.get("changed"), shop.count(Service), shop.count(Preview)) == (changed, count, count), result
    await shop("preview set shop --limit 1")
    other = await stack(preview="b", recall=True, desired={"target": True})
    second = translate_project(load_preview(request, other["preview_target"], {}, {}, Findings()))
    result = await stack(check=True, preview="b", desired=second.desired, contents=second.contents)
    assert "would refuse this now: shop has reached its limit" in str(result["warnings"])
    assert (await stack(check=True, state="absent"))["changed"] and shop.count(Service) == 1
    await finish_removal(shop, "shop--a")
    assert not (await stack(state="absent"))["changed"]
    assert "was removed" in (await stack(desired=found.desired, contents=found.contents))["msg"]
