"""With `pull_policy: never`, a registry's image never takes the place of the cluster's."""

import json
from types import SimpleNamespace

import pytest

from swarm_client.deploy.rollout import fetching
from swarm_client.transport.connection import Connection

from .test_history import shop  # noqa: F401
from .test_registry_logins import IMAGE, build

ABSENT = 404, {"message": "not found"}
STRANGERS = 200, build("f")


def loaded(digit):
    return 200, build(digit, StandIn="built")


@pytest.fixture
def answers(monkeypatch):
    """What the managers and the registry have under each name. No host has the registry's image."""
    answers, exchange = SimpleNamespace(local=loaded("a"), registry=STRANGERS), Connection.exchange

    def answer(self, method, target, *rest):
        if not target.startswith("/distribution/"):
            return exchange(self, method, target, *rest)
        status, body = answers.local if "local=" in target else answers.registry
        return status, json.dumps(body).encode()

    monkeypatch.setattr(Connection, "exchange", answer)
    monkeypatch.setattr(fetching, "is_on_a_host", lambda _client, image: not image.endswith("f" * 64))
    return answers


def image_of(project, service="web"):
    return project.spec(service).task_template.container_spec.image


async def test_the_service_follows_the_managers_image(shop, answers):  # noqa: F811
    await shop.deploy(1, {"other": {"image": IMAGE}}, image=IMAGE, pull_policy="never")
    assert image_of(shop).endswith("a" * 64) and image_of(shop, "other").endswith("f" * 64)
    answers.local = loaded("b")
    await shop("deploy")
    assert image_of(shop).endswith("b" * 64)
    answers.local = ABSENT
    assert "cannot take" in await shop("deploy --pull")
    assert image_of(shop).endswith("b" * 64)


@pytest.mark.parametrize("local", [ABSENT, STRANGERS], ids=["no copy", "an older agent asks the registry"])
async def test_an_image_that_only_a_registry_has_is_refused(shop, answers, local):  # noqa: F811
    answers.local = local
    shop.write(1, image=IMAGE, pull_policy="never")
    assert "`pull_policy: never`" in await shop("deploy", code=1)


@pytest.mark.parametrize(("image", "registry"), [(IMAGE, ABSENT), (f"{IMAGE}@sha256:{'f' * 64}", STRANGERS)])
async def test_an_image_that_no_other_can_replace_deploys(shop, answers, image, registry):  # noqa: F811
    answers.local, answers.registry = ABSENT, registry
    await shop.deploy(1, image=image, pull_policy="never")
    assert image_of(shop) == image
