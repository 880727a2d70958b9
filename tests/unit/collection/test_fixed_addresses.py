"""`ipv4_address`, from the compose file to the managers' checks. tests/lab/test_moved_intranet.py has the traffic."""

import json

import pytest

from swarm_agent.model.objects import Service
from swarm_client.rules.subnets import FIXED_ADDRESS

from .test_history import shop  # noqa: F401

# ruff: noqa: F811


def write(shop, subnet="172.30.0.0/24", **services):
    networks = {"default": {"ipam": {"config": [{"subnet": subnet}]}} if subnet else None}
    (shop.folder / "compose.yaml").write_text(json.dumps({"services": services, "networks": networks}))


def fixed(address, **more):
    return {"image": "dns:1", "restart": "always", "networks": {"default": {"ipv4_address": address}}, **more}


async def test_a_service_with_a_fixed_address_is_updated_stop_first(shop):
    write(shop, dns=fixed("172.30.0.2"))
    assert "ignored" not in await shop("deploy")
    [network] = shop.spec("dns").task_template.networks
    assert (network.driver_opts, shop.spec("dns").update_config.order) == ({FIXED_ADDRESS: "172.30.0.2"}, "stop-first")
    assert "no changes" in await shop("deploy")
    assert "only one task can have the address" in await shop("scale dns=2", code=1)


async def test_a_deployed_network_is_not_refused_for_its_size(shop):
    write(shop, "172.30.0.0/29", dns={"image": "dns:1", "restart": "always"})
    await shop("deploy")
    write(shop, "172.30.0.0/29", dns={"image": "dns:1", "restart": "always", "scale": 4})
    assert "too small" not in await shop("deploy --dry-run")


@pytest.mark.parametrize(
    ("settings", "error"),
    [
        ({"dns": fixed("172.30.0.2", scale=2)}, "run one replica"),
        ({"dns": fixed("172.30.0.2", deploy={"mode": "global"})}, "run one replica"),
        ({"dns": fixed("172.30.0.2", deploy={"update_config": {"order": "start-first"}})}, "stop-first"),
        ({"dns": fixed("172.30.0.2"), "subnet": ""}, "needs a network with a subnet"),
        ({f"s{n}": fixed(f"172.30.0.{n}") for n in (2, 3, 4)} | {"subnet": "172.30.0.0/29"}, "at least 10 addresses"),
        ({"dns": fixed("172.31.0.2")}, "is not an address in the subnet"),
        ({"dns": fixed("172.30.0.255")}, "is not an address in the subnet"),
        ({"dns": fixed("dns")}, "is not an address in the subnet"),
        ({"dns": fixed("172.30.0.2"), "other": fixed("172.30.0.2")}, "belongs to service shop_"),
    ],
)
async def test_an_address_that_cannot_work_is_refused_before_any_change(shop, settings, error):
    write(shop, **settings)
    assert error in await shop("deploy", code=1)
    assert shop.count(Service) == 0
