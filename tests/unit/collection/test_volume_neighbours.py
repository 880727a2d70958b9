"""Volumes that services mount together end up on one host, whichever services are deployed first."""

import re

from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.volume.volume_labels import BESIDE
from swarm_agent.model.volume.volumes import Volume
from tests.unit.api.kit import NODE_ID

from .test_history import shop  # noqa: F401

# ruff: noqa: F811


async def test_a_named_service_knows_the_volumes_of_those_that_are_left_out(shop):
    shop.write(1, {"worker": {"image": "web:1", "volumes": ["a:/a"]}}, volumes=["a:/a", "b:/b"])
    await shop("deploy worker")
    assert shop.spec("worker").labels.get(BESIDE) == "shop_b"


async def test_all_advised_moves_lead_to_one_host(shop):
    for name, host in (("shop_a", "host1"), ("shop_b", "host2")):
        volume = Volume(id=name, name=name, node_id=NODE_ID, hostname=host, labels={STACK: "shop"})
        await shop.door.store.update(lambda tx, volume=volume: tx.create(volume))
    shop.write(1, {"worker": {"image": "web:1", "volumes": ["b:/a", "a:/b"]}}, volumes=["a:/a", "b:/b"])
    assert len(set(re.findall(r"swarm volume move \w+ (\w+)", await shop("deploy", code=1)))) == 1
