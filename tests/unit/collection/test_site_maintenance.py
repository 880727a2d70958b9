"""`swarm maintenance`, its module and the label of an error page, from the command to the routers' table."""

import json
import re

import pytest
from msgspec.structs import replace

from swarm_agent.manager.routes.table import FEED, route_table
from swarm_agent.model import limits
from swarm_agent.model.objects import Config, Node, Service
from swarm_agent.model.routing.certificates import Issuers
from swarm_agent.model.routing.maintenance import Maintenance, MaintenanceSettings
from swarm_agent.model.routing.route_messages import RouterReport
from swarm_agent.model.routing.router_state import RouterState
from swarm_agent.model.routing.routes import ROUTER
from swarm_client.operations.maintenance import PATH
from swarm_client.rules.pages import LARGEST_PAGE, decode_page
from tests.unit.api.keyed_kit import open_keyed
from tests.unit.api.kit import NODE_ID
from tests.unit.collection.test_history import shop

__all__ = ["shop"]

ROUTED = {"swarm.http.host": "shop.test"}
REMINDER = "`swarm -p shop maintenance off`"
REQUEST = {"Settings": {"RetryAfter": 9}}
BAD_PAGES = {"is empty": b"", "limit is 32,768": b"x" * (LARGEST_PAGE + 1), "line 2": b"\n\xfc", "control": b"a\0"}


@pytest.fixture
async def site(shop):
    """`table` is what the leader has last sent to the routers."""
    store = shop.door.store

    def follow(changes):
        if FEED.is_affected_by(store.view(), changes):
            shop.table = route_table(store.view())

    store.subscribe(follow)
    await store.update(lambda tx: tx.create(Issuers(id=Issuers.ID)))
    await shop.deploy(1, labels=ROUTED)
    return shop


async def test_maintenance_changes_no_service_and_lasts_with_a_reminder_until_it_is_turned_off(site):
    (site.folder / "page.html").write_text("<p>Zurück")
    services = site.door.store.view().all(Service)
    told = await site("maintenance on --allow 192.0.2.7,2001:DB8::/64 --allow ::1 --page page.html --retry-after 60")
    assert "shop.test" in told and site.door.store.view().all(Service) == services
    site.write(2, labels=ROUTED, ports=["8080:80"])
    for line in ("deploy --dry-run", "deploy", "deploy", "route ls"):
        assert REMINDER in await site(line), line
    assert re.search(r"shop_web .*stay open", await site("maintenance status"))
    assert REMINDER in await site("rollback --yes")
    await site("stop")
    assert REMINDER in await site("start")
    assert "404" in await site("down") and not site.table.maintenance
    assert REMINDER in await site("deploy")
    [order] = site.table.maintenance
    assert order.settings == MaintenanceSettings(("192.0.2.7/32", "2001:db8::/64", "::1/128"), 60, "<p>Zurück")
    assert order.service_ids == (site.table.routes[0].service_id,)
    told = await site("maintenance on")
    assert re.search(r"no longer .*192\.0\.2\.7", told) and "built-in page" in told and "--page" in told
    assert "is off" in await site("maintenance off") and not site.table.maintenance
    assert not json.loads(await site("maintenance status --json"))["Enabled"]
    await site("maintenance on")
    await site("down --forget")
    assert not site.count(Maintenance)


async def test_bad_input_is_refused_and_changes_nothing(site):
    for cause, data in BAD_PAGES.items():
        (site.folder / "page.html").write_bytes(data)
        assert cause in await site("maintenance on --page page.html", code=1)
    for line, cause in {
        "on --page missing.html": "cannot read",
        "on --allow=": "not an IP address",
        "on --allow office": "not an IP address",
        "on --allow ::/0": "every visitor",
        "on --retry-after 99999999": "604,800",
        "on -p shpo": "stack shpo has no service",
        "off -p shpo": "there is no stack",
    }.items():
        assert cause in await site(f"maintenance {line}", code=1)
    oversized = {"Settings": {"RetryAfter": 9, "Page": "ü" * LARGEST_PAGE}}
    assert (await site.door.call("POST", f"{PATH}/shop", oversized))[0] == 400
    assert not site.count(Maintenance)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_page_may_be_saved_as_windows_does(encoding):
    assert decode_page("<p>Zurück\r\n".encode(encoding)) == "<p>Zurück\r\n"


async def test_the_command_succeeds_only_when_the_routers_have_the_change(site):
    async def change_node(part, **fields):
        node = store.view().get(Node, NODE_ID)
        await store.update(lambda tx: tx.update(replace(node, **{part: replace(getattr(node, part), **fields)})))

    store = site.door.store
    await change_node("spec", labels={ROUTER: "true"})
    refusal = await site("maintenance on --timeout 1", code=1)
    assert "after 1 s" in refusal and "not applied" in refusal
    assert "may not have applied" in await site("maintenance status")
    await store.update(lambda tx: tx.create(RouterState(id=NODE_ID, report=RouterReport(digest=site.table.digest))))
    await site("maintenance on")
    await change_node("status", state="down")
    assert re.search(r"all routers .*down", await site("maintenance off", code=1))


async def test_the_module_is_idempotent_and_has_check_mode(site, module):
    async def list_changes(**options):
        runs = [await module("swarm_maintenance", check=check, stack="shop", **options) for check in (1, 0, 1, 0)]
        return [run["changed"] for run in runs]

    for options in ({"allow": ["192.0.2.7"]}, {"page": "<p>Soon"}, {"state": "absent"}):
        assert await list_changes(**options) == [True, True, False, False]
    assert "lookup(" in (await module("swarm_maintenance", stack="shop", page="files/page.html"))["msg"]
    assert (await module("swarm_maintenance", check=True, stack="future"))["changed"]
    assert not site.count(Maintenance)


async def test_a_key_switches_only_its_own_stack(shop):
    async with open_keyed(shop.door) as keyed:
        labels = ROUTED | {"com.docker.stack.namespace": "shop"}
        spec = {"Name": "shop_site", "Labels": labels, "TaskTemplate": {"ContainerSpec": {"Image": "web"}}}
        await shop.door.call("POST", "/services/create", spec)
        for method, body in (("POST", REQUEST), ("GET", None), ("DELETE", None)):
            assert [(await keyed.call(method, f"{PATH}/{stack}", body))[0] for stack in ("shop", "blog")] == [200, 403]
            assert shop.count(Maintenance) == (method != "DELETE")


async def deploy_page(site, data, line="deploy", code=0):
    web = {"image": "web", "labels": ROUTED | {"swarm.http.error_page": "oops"}}
    document = {"services": {"web": web, "db": {"image": "db"}}, "configs": {"oops": {"file": "oops.html"}}}
    (site.folder / "compose.yaml").write_text(json.dumps(document))
    (site.folder / "oops.html").write_bytes(data)
    return await site(line, code)


async def test_an_error_page_follows_deployments_and_rollbacks_without_new_tasks(site):
    def read_served():
        return dict(site.table.error_pages)[site.table.routes[0].error_page_id]

    await deploy_page(site, b"first")
    template = site.spec().task_template
    await deploy_page(site, b"second", "deploy web")
    assert (read_served(), site.spec().task_template) == ("second", template)
    assert "is in use" in (await site.door.call("DELETE", "/configs/shop_oops_v2"))[1]["message"]
    for cause, data in BAD_PAGES.items():
        told = await deploy_page(site, data, "deploy --dry-run", code=1)
        assert cause in told and "compose.yaml:1" in told
    await site("down")
    await deploy_page(site, b"third")
    await site("rollback 2 --yes")
    assert (read_served(), site.count(Config)) == ("first", 1)

    await site.door.store.update(lambda tx: tx.delete(Config, tx.all(Config)[0].id))  # as after a service's rollback
    output = await site("route ls")
    assert re.search(r"lacks .*error page", output) and site.table.routes and not site.table.error_pages


async def test_the_managers_refuse_a_missing_or_oversized_page_and_too_many(site, monkeypatch):
    await site.door.call("POST", "/configs/create", {"Name": "large", "Data": "eHh4" * LARGEST_PAGE})
    for name, cause in {"large": "the limit is", "oops.html": "there is no config", "./a": "under configs"}.items():
        site.write(1, labels=ROUTED | {"swarm.http.error_page": name})
        assert cause in await site("deploy --dry-run", code=1)
    monkeypatch.setattr(limits, "PAGES", limits.Limit("pages", 1))
    await deploy_page(site, b"first")
    await deploy_page(site, b"second")
    assert "pages: 2" in await site("maintenance on --page oops.html", code=1)
    await site("maintenance on")


async def test_a_port_on_loopback_is_no_way_around_maintenance(site):
    await site.deploy(2, labels=ROUTED, ports=["127.0.0.1:8080:80"])
    assert "stay open" not in await site("maintenance on")
    await site.deploy(3, labels=ROUTED, ports=["127.0.0.1:8080:80", "8081:81"])
    assert "stay open" in await site("maintenance status")
