"""Deployments and the history after the cluster has lost an image that no registry has, as in a restore."""

import pytest

from swarm_agent.images.references import image_reference
from swarm_agent.model.image.image_copies import LOCAL, ImageRecord, key_of
from swarm_agent.model.objects import Node, NodeStatus
from swarm_client.deploy.image import lost
from swarm_client.deploy.rollout.fetching import NewImages
from swarm_client.resources.service import Services
from tests.unit.collection.test_history import shop  # noqa: F401

FIRST, SECOND = (f"sha256:{digit * 64}" for digit in "12")


@pytest.fixture
def loaded(monkeypatch):
    """The id of the image `web:1` in the manager's engine."""
    images = {"web:1": FIRST}

    def ask_registry(_services, name, _otherwise):
        return {"Descriptor": {"digest": images[name]}} if name in images else {}

    monkeypatch.setattr(Services, "_ask_registry", ask_registry)
    monkeypatch.setattr(NewImages, "_replaces_image", lambda *_: False)
    monkeypatch.setattr(lost, "is_available", lambda _client, image: image.partition("@")[2] in images.values())
    return images


@pytest.fixture
async def deployed(shop, loaded):  # noqa: F811
    await shop.deploy(1)
    return shop


async def record_hosts(stack, *node_ids):
    reference = image_reference(f"web:1@{FIRST}")
    record = ImageRecord(id=key_of(reference), reference=reference, checked=True, origin=LOCAL, engines=list(node_ids))
    await stack.door.store.update(lambda tx: tx.create(record))


def image_of(stack):
    return stack.spec().task_template.container_spec.image


async def test_a_deployment_asks_for_the_image_and_then_takes_it_under_its_new_id(deployed, loaded):
    await record_hosts(deployed, "a removed node")
    del loaded["web:1"]
    assert "docker save web:1 | swarm docker load" in await deployed("deploy", code=1)
    loaded["web:1"] = SECOND
    await deployed("deploy")
    assert image_of(deployed) == f"web:1@{SECOND}"
    assert await deployed.history("Kept") == [False, True]
    assert await deployed.history("LostImages") == [[f"web:1@{FIRST}"], []]
    assert "no: image lost" in await deployed("history")


async def test_the_same_image_counts_before_its_host_has_reported_it(deployed):
    await record_hosts(deployed)
    await deployed("deploy")
    assert image_of(deployed) == f"web:1@{FIRST}"


async def test_an_image_on_a_host_that_is_down_is_not_lost(deployed, loaded):
    await deployed.door.store.update(lambda tx: tx.create(Node(id="off", status=NodeStatus(state="down"))))
    await record_hosts(deployed, "off")
    loaded["web:1"] = SECOND
    await deployed("deploy")
    assert image_of(deployed) == f"web:1@{FIRST}" and await deployed.history("Kept") == [True]
