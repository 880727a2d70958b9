"""A preview protects production, and not itself: isolation, warnings, consent, and what its set-up and list show."""

import asyncio
import json
import re
import subprocess

import pytest
from msgspec.structs import replace

import swarm_client
from swarm_agent.model.objects import AnswerCheck, CheckState, Network, Service
from swarm_agent.model.stack.deployments import Deployment, DeploymentResult
from swarm_agent.model.stack.previews import PreviewSetup
from swarm_agent.model.volume.volumes import Volume
from tests.unit.api.kit import NODE_ID

from .test_history import shop
from .test_previews import MAIN_ROUTE, STACK, finish_removal, read_spec
from .test_verbs_with_key import change_grant, ci

__all__ = ["ci", "shop"]

SITE_ROUTE = {"swarm.http.host": "${SITE}"}


@pytest.fixture(autouse=True)
async def set_up(shop, ci):
    await shop("preview set shop --domain preview.test")
    await change_grant(ci, stacks=["shop-previews"])


def read_settings(shop, project="shop"):
    return shop.door.store.view().get(PreviewSetup, project).settings


async def add_volume(shop, name):
    volume = Volume(id=name, name=name, node_id=NODE_ID, hostname="host1", labels={STACK: name.partition("_")[0]})
    await shop.door.store.update(lambda tx: tx.create(volume))


async def commit(shop, *lines):
    for line in lines or ("init", "add .", "commit --allow-empty -m a"):
        command = ["git", "-c", "user.name=a", "-c", "user.email=a@a.test", *line.split()]
        await asyncio.to_thread(subprocess.check_output, command, cwd=shop.folder)


async def test_no_file_and_no_call_gives_an_isolated_preview_a_way_out(shop, ci):
    await shop("preview set shop --isolated")
    await shop("preview set shop --limit 3")
    services = {
        "web": {"image": "web:1", "labels": MAIN_ROUTE, "ports": ["80:80"]},
        "db": {"image": "db:1", "networks": ["back"]},
        "plain": {"image": "db:1", "network_mode": "bridge"},
        "alone": {"image": "db:1", "network_mode": "none"},
    }
    document = {"services": services, "networks": {"back": {"internal": False, "external": True}}}
    (shop.folder / "compose.yaml").write_text(json.dumps(document))
    await ci("deploy --preview a")
    networks = {it.spec.name: it.spec.internal for it in shop.door.store.view().all(Network) if not it.spec.ingress}
    assert networks == {"shop--a_default": True, "shop--a_back": True}
    assert "no changes" in await ci("deploy --preview a --dry-run")
    network = {"Name": "shop--a_out", "Driver": "overlay", "Labels": {STACK: "shop--a"}}
    assert "isolated" in str(await shop.door.call("POST", "/networks/create", network))
    own = (await shop.door.call("GET", "/services/shop--a_db"))[1]
    run_labels = {"swarm.run.of": "shop--a_db", "swarm.run.stack": "shop--a"}
    for targets in ([], ["bridge"], ["host"], ["ingress"]):
        spec = json.loads(json.dumps(own["Spec"]))
        spec["TaskTemplate"]["Networks"] = [{"Target": it} for it in targets]
        run = spec | {"Name": "shop--a_run", "Labels": run_labels, "Mode": {"ReplicatedJob": {}}}
        for path, body in ((f"shop--a_db/update?version={own['Version']['Index']}", spec), ("create", run)):
            assert (await shop.door.call("POST", f"/services/{path}", body))[0] in (400, 403, 404), (path, targets)
    await ci("preview set shop --no-isolated", code=1)


async def test_isolation_changes_only_while_there_is_no_preview(shop):
    shop.write(1)
    for flag in ("--isolated", "--no-isolated"):
        await shop("deploy --preview a")
        assert "preview rm" in await shop(f"preview set shop {flag}", code=1)
        await finish_removal(shop, "shop--a")
        await shop(f"preview set shop {flag}")
        assert read_settings(shop).isolated == (flag == "--isolated")


async def test_the_module_and_python_isolate_with_check_mode(shop, module):
    for check, changed, isolated in ((True, True, None), (False, True, True), (True, False, True)):
        result = await module("swarm_preview", check=check, project="shop", domain="preview.test", isolated=True)
        assert (result["changed"], read_settings(shop).isolated) == (changed, isolated)

    def set_up_previews(**settings):
        with swarm_client.connect(f"unix://{shop.door.path}") as cluster:
            return cluster.set_up_previews("shop", **settings)

    for dry_run, changed, isolated in ((True, True, True), (False, True, False), (False, False, False)):
        result = await asyncio.to_thread(set_up_previews, isolated=False, dry_run=dry_run)
        assert (result.changed, read_settings(shop).isolated) == (changed, isolated)
    for wrong in ({"isolated": "false"}, {"limit": "2"}, {"memory": "much"}, {"allow": "x"}, {"domain": ""}):
        with pytest.raises(swarm_client.ClientError):
            await asyncio.to_thread(set_up_previews, **wrong)


async def test_a_new_set_up_has_room_for_mysql_and_an_earlier_one_keeps_its_limit(shop, module):
    shop.write(1, image="mysql:9.6")
    assert read_settings(shop).memory == 2**30
    assert "--memory" not in await shop("deploy --preview a --dry-run")
    await shop("preview set shop --memory 512M")
    await shop("preview set shop --limit 5")
    assert not (await module("swarm_preview", project="shop", domain="preview.test"))["changed"]
    assert "swarm preview set shop --memory 1G" in await shop("deploy --preview a --dry-run")


async def test_productions_name_gives_a_warning_wherever_the_preview_gets_it(shop, ci):
    await shop("-p shop env set SITE=shop.example.com")
    await shop("-p shop-previews env set SITE=${SWARM_PREVIEW_HOST} STORED=https://shop.example.com/")
    shop.write(1, labels=SITE_ROUTE)
    await shop("deploy")
    url = "https://shop.example.com/pay"
    files = {
        "app.env": f"FROM_FILE={url}",
        "site.conf": f"root {url}",
        "big/page.js": url.replace("/", "\\/"),
        "app/.env.production": f"A={url}",
    }
    files |= {
        "app/Dockerfile": "FROM scratch\nENV A=${B:-shop.example.com}\nCOPY . .",
        "app/README.md": url,
        "key": url,
    }
    for name, text in (files | {f"big/{number}": "x" for number in range(120)}).items():
        (shop.folder / name).parent.mkdir(exist_ok=True)
        (shop.folder / name).write_text(text)
    web = {
        "build": {"context": "app", "args": {"API": url, "STORED": None}},
        "command": ["serve", f"--origin={url}"],
        "healthcheck": {"test": f"wget {url}"},
        "env_file": "app.env",
        "environment": {"DB": "pg://me:pw@SHOP.example.com:5432", "COOKIE": ".shop.example.com", "OWN": "${SITE}"},
        "labels": SITE_ROUTE | {"swarm.http.header.link": url},
        "configs": ["inline"],
        "secrets": ["key"],
        "volumes": ["./site.conf:/site.conf:ro", "./big:/big:ro"],
    }
    web["environment"] |= {"FROM": "a@shop.example.com", "DIR": "/srv/shop.example.com", "X": "shop.example.com.au"}
    document = {"services": {"web": web}, "configs": {"inline": {"content": url}}, "secrets": {"key": {"file": "key"}}}
    (shop.folder / "compose.yaml").write_text(json.dumps(document))
    await commit(shop)
    [places] = re.findall(
        r"production's name shop.example.com is in (.*?)\. ", await ci("deploy --preview a --dry-run")
    )
    of_web = ("DB", "COOKIE", "FROM_FILE", "command", "healthcheck", "label swarm.http.header.link")
    assert set(places.split(", ")) == {
        *(f"{part} of web" for part in (*of_web, "build argument API", "build argument STORED")),
        *("config inline", "secret key", "site.conf", "big/page.js", "app/.env.production", "app/Dockerfile"),
    }


async def test_a_seeded_wordpress_gets_the_previews_address_after_its_own_code(shop, ci, monkeypatch):
    monkeypatch.setattr("swarm_agent.manager.previews.seeding.choose_backups", lambda *_: [])
    await shop("preview set shop --seed staging")
    blog = {"image": "wordpress:6", "labels": {"swarm.http.host": "blog.shop.test"}}
    built = {"image": "own:1", "environment": {"WORDPRESS_DB_HOST": "db", "WORDPRESS_CONFIG_EXTRA": "own(); // x"}}
    shop.write(1, {"blog": blog, "built": built}, labels=MAIN_ROUTE)
    await ci("deploy --preview a")
    code = {}
    for name in ("web", "blog", "built"):
        variables = dict(it.split("=", 1) for it in read_spec(shop, f"shop--a_{name}").task_template.container.env)
        code[name] = variables.get("WORDPRESS_CONFIG_EXTRA", "").splitlines()
    assert code["web"] == [] and code["built"][0] == "own(); // x" and "'https://a.preview.test'" in code["built"][1]
    assert code["blog"] == [
        "defined('WP_HOME') || define('WP_HOME', 'https://blog.a.preview.test');",
        "defined('WP_SITEURL') || define('WP_SITEURL', 'https://blog.a.preview.test');",
    ]


async def test_a_force_push_and_a_renamed_volume_need_consent_only_in_production(shop):
    shop.write(1, volumes=["a:/data"])
    for _ in range(2):
        await commit(shop)
    for stack, line in (("shop", "deploy"), ("shop--x", "deploy --preview x")):
        await shop(line)
        await add_volume(shop, f"{stack}_a")
    await commit(shop, "reset --hard HEAD~")
    shop.write(1, volumes=["b:/data"])
    refusal = await shop("deploy", code=1)
    assert "--allow older:" in refusal and "--allow new-volume:" in refusal
    told = await shop("deploy --preview x")
    assert "is an ancestor" in told and "which is new" in told and "--allow" not in told
    assert read_spec(shop, "shop--x_web").task_template.container.mounts[0].source == "shop--x_b"


async def test_the_set_up_lists_the_variables_that_only_production_has(shop, module):
    (shop.folder / ".env").write_text("LOCAL=a")
    await shop("-p shop env set SECRET_KEY=of-production SITE=shop.test BOTH=a")
    shop.write(1, labels=SITE_ROUTE, environment={"A": "${LOCAL}", "B": "${BANNER:-}"})
    await shop("deploy")
    await shop("-p shop-previews env set BOTH=b")
    told = await shop("preview set shop")
    assert "LOCAL, SECRET_KEY, SITE" in told and "'SITE=${SWARM_PREVIEW_HOST}'" in told and "of-production" not in told
    result = await module("swarm_preview", check=True, project="shop", domain="preview.test")
    assert result["missing_variables"] == ["LOCAL", "SECRET_KEY", "SITE"]


async def test_an_empty_signing_key_stops_a_preview_and_other_empty_values_warn(shop, ci):
    shop.write(1, environment={"SECRET_KEY": "${KEY}", "STRIPE_SECRET_KEY": "${STRIPE}", "APP_KEY": "${OPTIONAL:-}"})
    await commit(shop)
    told = await ci("deploy --preview a", code=1)
    assert re.findall(r"--allow (empty:\w+)", told) == ["empty:KEY"] and "-p shop-previews env set KEY" in told
    await finish_removal(shop, "shop--a")
    await shop("-p shop-previews env set KEY=of-previews")
    told = await ci("deploy --preview a")
    assert "does not get STRIPE" in told


async def test_the_list_shows_each_previews_health(shop, ci):
    async def read_health():
        [listed] = json.loads(await ci("preview ls --json"))
        assert listed["Health"] in await ci("preview ls")
        return listed["Health"], listed["Problem"]

    async def change(kind, **fields):
        await shop.door.store.update(lambda tx: tx.update(replace(tx.all(kind)[0], **fields)))

    shop.write(1, labels=MAIN_ROUTE)
    await ci("deploy --preview a")
    assert (await read_health())[0] == "starting"  # no task runs here
    await change(Service, answer_check=AnswerCheck(state=CheckState.FAILED, evidence="/ answered 400", rechecks=True))
    health, problem = await read_health()
    assert health == "unhealthy" and "shop--a_web" in problem
    await ci("--preview a stop")
    assert (await read_health())[0] == "stopped"
    await change(Deployment, result=DeploymentResult.FAILED, number=9)
    assert await read_health() == ("failed", "deployment 9 has failed")
    removal = Deployment(id="down", stack="shop--a", number=10, result=DeploymentResult.REMOVED, commit="(only job)")
    await shop.door.store.update(lambda tx: tx.create(removal))
    assert await read_health() == ("failed", "deployment 9 has failed")


async def test_a_pipeline_prunes_a_renamed_worker_without_consent_and_keeps_its_data(shop, monkeypatch):
    monkeypatch.setenv("CI", "true")
    for name in ("worker", "jobs"):
        shop.write(1, {name: {"image": "web:1", "volumes": ["a:/data"]}})
        await commit(shop)
        await shop("deploy --prune")
        if name == "worker":
            await add_volume(shop, "shop_a")
    assert {it.spec.name for it in shop.door.store.view().all(Service)} == {"shop_web", "shop_jobs"}
    assert shop.count(Volume) == 1
