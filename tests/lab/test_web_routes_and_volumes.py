"""A real browser opens a site through the router, and the web page and the metrics show routes and volumes."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import Error, expect

from tests.prometheus import samples
from tests.support.browserkit import PATIENCE, browser, opened, served, trust
from tests.support.clusterkit import BRIEFLY, cluster, running
from tests.support.routers import ask, routers
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

SCRAPE = "curl -s --unix-socket /run/swarm-agent/docker.sock http://agent/swarm-agent/metrics"
REPOSITORY = "/var/backups/seen"
expect.set_options(timeout=PATIENCE)


@pytest.fixture(scope="module")
def host1(lab):
    return cluster(lab)


@pytest.fixture(scope="module")
def router(lab, host1):
    """A worker that serves shop.test, and a context that trusts the local CA."""
    router = lab.host("host2")
    with routers(host1, [router]) as context:
        labels = "--label swarm.http.host=shop.test --label swarm.http.port=80"
        host1.docker(f"service create --detach --name shop {labels} whoami")
        eventually(lambda: host1.exec("swarmctl route ls shop.test", check=False).code == 0, timeout=120)
        yield router, context


@pytest.fixture(scope="module")
def chrome(host1, router, tmp_path_factory):
    """A browser that trusts the local CA, and finds all names under .test at the router."""
    home = tmp_path_factory.mktemp("home")
    trust(home, host1.exec("swarmctl route ca").out + "\n")
    with browser(f"--host-resolver-rules=MAP *.test {router[0].address}", "--no-proxy-server", home=home) as chrome:
        yield chrome


@pytest.fixture(scope="module")
def page(host1, chrome):
    with served(host1) as address:
        page = opened(chrome, address)
        yield page
        assert not page.faults


def show(page, address):
    page.goto(page.url.partition("#")[0] + f"#/{address}")


def metrics(host):
    return samples(host.exec(SCRAPE).out)


def with_volume(host1, name, *options):
    """A service with the volume seen-NAME. Returns the name of its host."""
    mount = f"--mount=src=seen-{name},dst=/data"
    command = ("alpine", "sh", "-c", "head -c 100000 /dev/urandom > /data/file; exec sleep 1d")
    host1.docker("service", "create", "--detach", BRIEFLY, f"--name={name}", mount, *options, *command)
    return eventually(lambda: running(host1, name), timeout=120)[0]["node"]


def test_a_browser_that_trusts_the_local_ca_opens_a_site(chrome, router):
    eventually(lambda: ask(router[0], "shop.test", router[1]), timeout=60)
    site = chrome.new_page()
    response = site.goto("http://shop.test/")
    assert (site.url, response.status) == ("https://shop.test/", 200)
    assert site.evaluate("performance.getEntriesByType('navigation')[0].nextHopProtocol") == "h2"
    expect(site.locator("body")).to_contain_text('"container"')
    with pytest.raises(Error, match=r"ERR_CERT|ERR_SSL"):  # so the browser does check certificates
        site.goto("https://unknown.test/")
    site.close()


def test_a_route_is_shown_with_its_certificate_and_its_requests(page, host1, router):
    page.get_by_role("link", name="Routes").click()
    row = page.get_by_role("row").filter(has_text="shop.test")
    expect(row).to_contain_text(re.compile(r"1/1.*left · local CA"))
    expect(row.get_by_role("link", name="shop.test")).to_have_attribute("href", "https://shop.test")
    row.get_by_role("link", name="shop", exact=True).click()
    latency = page.locator(".chart", has_text="Latency").filter(has_text=re.compile(r"p95 (< )?\d"))
    eventually(lambda: ask(router[0], "shop.test", router[1]) and latency.count(), timeout=120)
    of_router, of_manager = metrics(router[0]), metrics(host1)
    assert of_router["swarm_router_up"] == 1 and "swarm_router_up" not in of_manager
    assert of_router['swarm_http_requests_total{service="shop",code="2xx"}'] > 0
    assert of_router['swarm_http_response_seconds_count{service="shop"}'] > 0
    assert of_manager['swarm_certificate_days_left{name="shop.test"}'] > 1


def test_the_first_screen_says_why_a_route_does_not_work(page, host1):
    show(page, "")
    host1.docker("service create --detach --name idle --replicas 0 --label swarm.http.host=idle.test whoami")
    problem = page.locator(".problems li", has_text="idle.test")
    expect(problem).to_contain_text("service idle has no running task")
    host1.docker("service rm idle")
    expect(problem).to_have_count(0)


def test_a_volume_is_shown_with_its_owner_and_a_failed_backup_on_the_first_screen(page, host1):
    host1.docker("secret create password -", stdin="a password\n")
    backup = (f"repository={REPOSITORY}", "password=password", "command=exit 3")
    owner = with_volume(host1, "db", "--label=swarm.volumes=managed", *(f"--label=swarm.backup.{it}" for it in backup))
    page.get_by_role("link", name="Volumes").click()
    row = page.get_by_role("row").filter(has_text="seen-db")
    expect(row.get_by_role("link")).to_have_text([owner, "db"])
    expect(row.locator("[data-label=Size]")).to_contain_text("B")
    assert host1.exec("swarmctl volume backup seen-db </dev/null", check=False, timeout=180).code == 1
    show(page, "")
    expect(page.locator(".problems li", has_text="seen-db")).to_contain_text("its backup failed")
    assert "warning: seen-db: its backup failed" in host1.exec("swarmctl status").out
    assert metrics(host1)['swarm_volume_backup_failed{volume="seen-db"}'] == 1
    host1.docker("service rm db")


@pytest.mark.ends_lab
def test_a_drain_warns_about_unmanaged_data_and_the_first_screen_reports_it(page, host1):
    host1.exec("swarmctl volume settings --default local")
    home = with_volume(host1, "cache")
    show(page, f"hosts/{home}")
    warning = f"would leave the data of volume seen-cache behind on {home}"
    expect(page.get_by_text(warning)).to_be_visible()
    page.get_by_role("button", name="Drain").click()
    expect(page.get_by_role("dialog")).to_contain_text(warning)
    page.get_by_role("dialog").get_by_role("button", name="Drain").click()
    expect(page.get_by_role("dialog")).to_be_hidden()
    show(page, "")
    problem = page.locator(".problems li", has_text="cache: it has left its data")
    expect(problem).to_contain_text(f"volume seen-cache on {home}")
