"""A project's new ports answer over IPv6 as under Compose. What is open only over IPv4 needs the user's label."""

import pytest

from swarm_client.rules.ipv6_ports import LABEL

from .test_deploy import command, project, stack
from .test_history import shop

__all__ = ["command", "project", "shop", "stack"]

NOTE = "only over IPv4"


def label(shop):
    return shop.spec().labels.get(LABEL)


@pytest.fixture
async def older(shop, monkeypatch):
    """A service with a port, as release 0.9 deployed it."""
    with monkeypatch.context() as before:
        before.setattr("swarm_client.deploy.plan.services.choose_ipv6_label", lambda *_: {})
        await shop.deploy(1, ports=["81:80"])
    return shop


@pytest.mark.parametrize(
    ("ports", "wanted"),
    [
        (["81:80", "53/udp"], "true"),
        (["[::]:81:80", "0.0.0.0:81:80"], "true"),
        (["81:80", "127.0.0.1:82:80"], "true"),
        (["81:80", "0.0.0.0:82:80", "53/udp"], "81:80/tcp,:53/udp"),
        (["0.0.0.0:81:80"], None),
        (["127.0.0.1:81:80"], None),
        (["81:80/sctp"], None),
        ([{"target": 80, "published": 81, "mode": "host"}], None),
        ([], None),
    ],
)
async def test_a_new_service_opens_what_compose_opens(shop, ports, wanted):
    assert NOTE not in await shop.deploy(1, ports=ports)
    assert label(shop) == wanted
    assert "no changes" in await shop("deploy")


@pytest.mark.parametrize("before", [[], ["127.0.0.1:81:80"], ["82:80"]])
async def test_a_new_port_answers_over_ipv6(shop, before):
    await shop.deploy(1, ports=before)
    await shop.deploy(1, ports=["81:80"])
    assert label(shop) == "true"


async def test_an_upgrade_changes_no_service(older):
    told = await older("deploy")
    assert "no changes" in told and NOTE not in told


async def test_an_older_service_stays_on_ipv4_and_its_next_change_says_so(older):
    assert (await older.deploy(2, ports=["81:80", "82:80"])).count(NOTE) == 1
    await older("down")
    await older("deploy")
    assert label(older) is None


async def test_the_label_is_the_consent_and_a_rollback_takes_it_back(older):
    told = await older.deploy(1, ports=["81:80"], deploy={"labels": {LABEL: "true"}})
    assert label(older) == "true" and "shop_web (restarts)" in told and NOTE not in told
    await older("rollback --yes")
    assert label(older) is None


@pytest.mark.parametrize(("given", "kept"), [("false", None), ("81:80", "81:80/tcp"), ("true", "true")])
async def test_the_label_wins_and_its_removal_opens_nothing(shop, given, kept):
    assert NOTE not in await shop.deploy(1, ports=["81:80", "82:80"], labels={LABEL: given})
    assert label(shop) == given
    await shop.deploy(1, ports=["81:80", "82:80"])
    assert label(shop) == kept


async def test_an_ipv4_address_closes_a_port_over_ipv6(shop):
    await shop.deploy(1, ports=["81:80"])
    await shop.deploy(1, ports=["0.0.0.0:81:80"])
    assert label(shop) is None


async def test_a_plan_names_the_limit_of_ports(shop):
    assert "At most 100 ports of web" in await shop.deploy(1, ports=["9000-9100:9000-9100/udp"])


async def test_a_stack_file_stays_on_ipv4(upgraded, stack):
    await stack("stack")
    assert LABEL not in (await upgraded.call("GET", "/services/shop_web"))[1]["Spec"]["Labels"]
