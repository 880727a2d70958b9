"""A seed means isolation and a login: in each order of steps, whatever a branch declares, and without a leak."""

import asyncio
import json
import logging
import re
import shutil
import subprocess

import pytest
from msgspec.structs import replace

import swarm_client
from swarm_agent.manager.control import levels
from swarm_agent.manager.releases import arrival
from swarm_agent.manager.routes.table import FEED, route_table
from swarm_agent.model.objects import Network
from swarm_agent.model.routing.certificates import Issuers
from swarm_agent.model.routing.password_hashes import hash_password
from swarm_agent.model.stack.previews import Preview, PreviewSetup
from swarm_agent.router.guards import guards
from swarm_cli.output import Output
from swarm_client.resources.previews import PATH, SETUPS
from swarm_client.rules.levels import OLDEST

from .test_history import shop
from .test_previews import MAIN_ROUTE, finish_removal, read_spec
from .test_verbs_with_key import change_grant, ci

__all__ = ["ci", "shop"]

SEEDED = "preview set shop --domain preview.test --seed shop"
PROTECTED, OPEN = {"isolated", "login"}, set()


@pytest.fixture(autouse=True)
async def set_up(shop, ci, monkeypatch):
    """The seed has no volumes, so a preview has its data at once."""
    monkeypatch.setattr("swarm_agent.manager.previews.seeding.choose_backups", lambda *_: [])
    await shop.door.store.update(lambda tx: tx.create(Issuers(id=Issuers.ID)))
    await change_grant(ci, stacks=["shop-previews"])
    shop.write(1, labels=MAIN_ROUTE, restart="always")


def list_routes(shop, stack):
    """Return a stack's routes as the routers get them."""
    return [it for it in route_table(shop.door.store.view()).routes if it.service_name.startswith(f"{stack}_")]


def read_protection(shop, stack):
    [route], network = list_routes(shop, stack), shop.door.store.view().by_name(Network, f"{stack}_default")
    return {name for name, has in (("isolated", network.spec.internal), ("login", route.rules.basic_auth)) if has}


def admits(route, login):
    user, _, password = login.strip().partition(":")
    return any(name == user and hashed == hash_password(password, hashed.split("$")[2]) for name, hashed in route.users)


def read_password(shop):
    return shop.door.store.view().get(PreviewSetup, "shop").login.secret


async def deploy_before_upgrade(shop, monkeypatch):
    """Leave the set-up and the preview `old` as release 0.10 has stored them."""
    with monkeypatch.context() as before:
        before.setattr(levels, "current", lambda _view: OLDEST)
        before.setattr(arrival, "V0_11", OLDEST)  # the client of that time needed no release
        await shop(SEEDED)
        assert "swarm upgrade" in await shop("deploy --preview old --dry-run", code=1)
        before.setattr("swarm_client.deploy.checks.previews._check_protection", lambda _target: ())
        await shop("deploy --preview old")
    assert shop.door.store.view().get(PreviewSetup, "shop").login is None


@pytest.mark.parametrize(
    ("flags", "protection"),
    [
        ("--seed shop", PROTECTED),
        ("--seed shop --no-login", {"isolated"}),
        ("--seed shop --no-isolated", {"login"}),
        ("--seed shop --no-isolated --no-login", OPEN),
        ("", OPEN),
        ("--login", {"login"}),
    ],
)
async def test_a_seed_means_isolation_and_a_login_unless_they_are_turned_off(shop, ci, flags, protection):
    await shop("deploy")
    told = await shop(f"preview set shop --domain preview.test {flags}")
    assert ("swarm preview login shop" in told) == ("login" in protection)
    assert bool(re.search("network +isolated", told)) == ("isolated" in protection)
    await shop("preview set shop --limit 3")
    for _ in range(2):
        await ci("deploy --preview a")
        assert read_protection(shop, "shop--a") == protection
    assert read_protection(shop, "shop") == OPEN
    [status] = [it for it in (await shop.door.call("GET", "/swarm-agent/v1/routes"))[1]["Routes"] if "--a" in str(it)]
    assert status["Guards"] == (["basic_auth"] if "login" in protection else [])


async def test_no_label_and_no_port_of_a_branch_leads_around_the_login(shop, ci):
    await shop(SEEDED)
    labels = MAIN_ROUTE | {
        "swarm.http.basic_auth": "key",
        "swarm.http.pass_preflight": "true",
        "swarm.http.allow": "10.0.0.0/8",
        "swarm.http.routes.hooks.path": "/hooks",
        "swarm.http.routes.hooks.basic_auth": "none",
    }
    other = {"image": "api:1", "ports": ["0.0.0.0:81:80"], "labels": {"swarm.http.host": "api.shop.test"}}
    shop.write(1, {"api": other}, labels=labels)
    (shop.folder / "key").write_text(f"preview:{hash_password('known', 'salt')}")
    await ci("deploy --preview a --allow untracked:key")
    routes, login = list_routes(shop, "shop--a"), await ci("preview login shop")
    assert len(routes) == 3 and routes[0].rules.allow == ("10.0.0.0/8",)
    for route in routes:
        assert admits(route, login) and not admits(route, "preview:known")
        refusals = [rule for rule in guards(route, ()) if "WWW-Authenticate" in rule]
        assert refusals and not any("preflight" in rule for rule in refusals)
    endpoint = read_spec(shop, "shop--a_api").endpoint_spec
    assert endpoint is None or not endpoint.ports


async def test_a_new_seed_protects_new_previews_and_their_data_outlasts_the_seed(shop, ci):
    await shop("preview set shop --domain preview.test")
    await ci("deploy --preview empty")
    await shop("preview set shop --seed shop")
    await ci("deploy --preview full")
    for line in ("--limit 4", "--no-seed"):
        await shop(f"preview set shop {line}")
        for branch, protection in (("empty", OPEN), ("full", PROTECTED)):
            await ci(f"deploy --preview {branch}")
            assert read_protection(shop, f"shop--{branch}") == protection
    assert "previews: full" in await shop("preview set shop --no-isolated", code=1)
    network = {"Name": "shop--full_out", "Driver": "overlay", "Labels": {"com.docker.stack.namespace": "shop--full"}}
    assert (await shop.door.call("POST", "/networks/create", network))[0] == 403


@pytest.mark.parametrize("earlier", ["", "--seed staging"])
async def test_turning_them_off_does_not_hold_for_a_later_seed(shop, ci, earlier):
    await shop(f"preview set shop --domain preview.test --no-isolated --no-login {earlier}")
    await shop("preview set shop --seed shop")
    await ci("deploy --preview a")
    assert read_protection(shop, "shop--a") == PROTECTED


async def test_an_upgrade_interrupts_no_preview_asks_at_its_next_deployment_and_protects_new_ones(
    shop, ci, monkeypatch
):
    await deploy_before_upgrade(shop, monkeypatch)
    refusal = await ci("deploy --preview old --allow-older", code=1)
    assert "no isolation and no login" in refusal and "--allow open:shop--old" in refusal
    await ci("deploy --preview new")
    assert [read_protection(shop, f"shop--{it}") for it in ("old", "new")] == [OPEN, PROTECTED]
    assert admits(list_routes(shop, "shop--new")[0], await ci("preview login shop"))
    await finish_removal(shop, "shop--old")
    await ci("deploy --preview old")
    assert read_protection(shop, "shop--old") == PROTECTED


async def test_an_administrator_decides_for_a_preview_that_runs(shop, ci, monkeypatch):
    await deploy_before_upgrade(shop, monkeypatch)
    changes = []
    shop.door.store.subscribe(changes.extend)
    await shop("preview set shop --login")
    assert any(it.kind in FEED.kinds and FEED.matters(shop.door.store.view(), it) for it in changes)
    assert admits(list_routes(shop, "shop--old")[0], await shop("preview login shop"))
    assert "but no isolation." in await ci("deploy --preview old", code=1)
    await shop("preview set shop --no-isolated")
    await ci("deploy --preview old")


async def test_nothing_new_is_stored_below_level_9(shop, monkeypatch):
    monkeypatch.setattr(levels, "current", lambda _view: OLDEST)
    monkeypatch.setattr(arrival, "V0_11", OLDEST)  # the client of that time needed no release
    await shop(f"{SEEDED} --isolated")
    await shop("deploy --preview a --allow open:shop--a")
    assert not shop.door.store.view().get(Preview, "shop--a").began_isolated
    await finish_removal(shop, "shop--a")
    await shop("preview set shop --no-isolated")
    await shop("preview set shop --no-login", code=1)
    stored = shop.door.store.view().get(PreviewSetup, "shop")
    assert (stored.login, stored.settings.login, stored.settings.isolated) == (None, None, None)


async def test_a_set_up_that_has_lost_its_login_admits_nobody(shop):
    await shop(SEEDED)
    await shop("deploy --preview a")
    await shop.door.store.update(lambda tx: tx.update(replace(tx.get(PreviewSetup, "shop"), login=None)))
    [route] = list_routes(shop, "shop--a")
    assert route.rules.basic_auth and not route.users


async def test_only_a_watched_terminal_and_the_verb_login_show_the_password(shop, ci, monkeypatch):
    told = await shop(SEEDED)
    for line in ("deploy --preview a", "deploy --preview a --json", "preview ls --json", "--preview a history --json"):
        told += await ci(line)
    told += str(await shop.door.call("GET", PATH)) + repr(shop.door.store.view().all(PreviewSetup))
    told += repr(route_table(shop.door.store.view())) + repr(read_spec(shop, "shop--a_web"))
    monkeypatch.setattr(Output, "is_terminal", True)
    monkeypatch.setenv("CI", "true")
    told += await shop(SEEDED)
    password = read_password(shop)
    assert password not in told
    monkeypatch.setattr("swarm_cli.project.preview.is_pipeline", lambda: False)
    assert f"user preview, password {password}" in await shop(SEEDED)
    assert await ci("preview login shop") == f"preview:{password}\n"


async def test_only_the_previews_deployers_read_the_login_and_only_an_administrator_renews_it(shop, ci):
    await shop(SEEDED)
    await shop("preview set blog --domain blogs.test --login")
    await ci("deploy --preview a")
    former = await ci("preview login shop")
    assert former != await shop("preview login blog")
    assert "not for blog-previews" in await ci("preview login blog", code=1)
    await ci("preview login shop --renew", code=1)
    renewed = await shop("preview login shop --renew")
    [route] = list_routes(shop, "shop--a")
    assert admits(route, renewed) and not admits(route, former)
    await change_grant(ci, role="view")
    assert "role" in await ci("preview login shop", code=1)


async def test_the_module_protects_with_check_mode_and_returns_the_login_only_on_request(shop, module):
    settings = {"project": "shop", "domain": "preview.test", "seed": "shop"}
    assert (await module("swarm_preview", check=True, return_login=True, **settings))["login"] is None
    assert not shop.count(PreviewSetup)
    results = [await module("swarm_preview", check=check, **settings) for check in (False, True, False)]
    password = read_password(shop)
    assert [it["changed"] for it in results] == [True, False, False] and password not in json.dumps(results)
    await shop("deploy --preview a")
    assert read_protection(shop, "shop--a") == PROTECTED
    for check in (True, False):
        result = await module("swarm_preview", check=check, renew_login=True, return_login=True, **settings)
        assert result.pop("login") == {"user": "preview", "password": read_password(shop)}
        assert result["changed"] and (read_password(shop) == password) == check
        assert read_password(shop) not in json.dumps(result)
    for check, changed, protection in ((True, True, PROTECTED), (False, True, {"isolated"}), (False, False, None)):
        assert (await module("swarm_preview", check=check, login=False, **settings))["changed"] == changed
        assert read_protection(shop, "shop--a") == (protection or {"isolated"})


async def test_python_protects_and_reads_the_login_without_logging_it(shop, caplog):
    def use_api():
        with swarm_client.connect(f"unix://{shop.door.path}") as cluster:
            setup = cluster.set_up_previews("shop", domain="preview.test", seed="shop")
            cluster.deploy(shop.folder, preview="a")
            with pytest.raises(swarm_client.ClientError):
                cluster.set_up_previews("shop", login="false")
            assert cluster.set_up_previews("shop", login=False, dry_run=True).changed
            return setup, cluster.read_preview_login("shop")

    caplog.set_level(logging.DEBUG)
    setup, (user, password) = await asyncio.to_thread(use_api)
    assert read_protection(shop, "shop--a") == PROTECTED
    assert admits(list_routes(shop, "shop--a")[0], f"{user}:{password}")
    assert password not in caplog.text + repr(setup)


async def test_a_set_up_without_a_login_says_how_to_get_one(shop):
    await shop("preview set shop --domain preview.test")
    assert "swarm preview set shop --login" in await shop("preview login shop", code=1)
    assert (await shop.door.call("POST", f"{SETUPS}/shop/login"))[0] == 404


@pytest.mark.skipif(not shutil.which("openssl"), reason="needs openssl")
@pytest.mark.parametrize(("password", "salt"), [("a", "b"), ("0f" * 16, "1e" * 8), ("Über " * 20, "saltstring")])
def test_a_hash_equals_that_of_openssl(password, salt):
    command = ["openssl", "passwd", "-5", "-salt", salt, "-stdin"]
    assert hash_password(password, salt) == subprocess.check_output(command, input=password, encoding="utf-8").strip()
