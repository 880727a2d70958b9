"""The agent learns from a label that a service is awaited. That label alone changes no service."""

import yaml

from swarm_client.rules.programs import AWAITED

from .test_deploy import command, project, stack
from .test_history import shop

__all__ = ["command", "project", "shop", "stack"]


async def deploy(shop, version, condition):
    """Return whether the service has the label afterwards."""
    shop.write(version, healthcheck={"test": "true"})
    file = shop.folder / "compose.yaml"
    document = yaml.safe_load(file.read_text())
    [(name, server)] = document["services"].items()
    document["services"]["client"] = {"image": server["image"], "depends_on": {name: {"condition": condition}}}
    document["services"]["client"]["restart"] = "always"
    file.write_text(yaml.safe_dump(document))
    await shop("deploy")
    return AWAITED in shop.spec().labels


async def test_the_label_follows_the_conditions_with_the_next_change_of_the_service(shop):
    assert await deploy(shop, 1, "service_healthy")
    assert await deploy(shop, 1, "service_started")
    assert not await deploy(shop, 2, "service_started")
    assert not await deploy(shop, 2, "service_healthy")
    assert await deploy(shop, 3, "service_healthy")
