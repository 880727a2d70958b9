"""With `pull_policy: never`, a registry's image never takes the place of the cluster's."""

import json
from types import SimpleNamespace

import pytest

from swarm_client.deploy import reading
from swarm_client.deploy.checks import local_images
from swarm_client.transport.connection import Connection

from .test_history import shop  # noqa: F401
from .test_registry_logins import IMAGE, build

ABSENT = 404, {"message": "not found"}
STRANGERS = 200, build("f")
COPIES = {
    "a": [{"ID": "a", "Created": "2026-01-01T12:00:00.123456789+02:00"}],
    "b": [{"Error": "the host is down"}, {"ID": "b", "Hostname": "host2", "Created": "2026-01-01T11:00:00Z"}],
    "f": [{"ID": "f"}],
}


def loaded(digit):
    return 200, build(digit, StandIn="built")


def answer_for_hosts(monkeypatch, list_copies):
    for module in (reading, local_images):
        monkeypatch.setattr(module, "list_image_hosts", list_copies)


@pytest.fixture
def answers(monkeypatch):
    """What the managers and the registry have under each name. A host has the registry's image, but without its tag."""
    answers, exchange = SimpleNamespace(local=loaded("a"), registry=STRANGERS), Connection.exchange

    def answer(self, method, target, *rest):
        if not target.startswith("/distribution/"):
            return exchange(self, method, target, *rest)
        status, body = answers.local if "local=" in target else answers.registry
        return status, json.dumps(body).encode()

    def list_copies(_client, image):
        return COPIES[image[-1]] if "@" in image else COPIES["a"] + COPIES["b"]

    monkeypatch.setattr(Connection, "exchange", answer)
    answer_for_hosts(monkeypatch, list_copies)
    return answers


def image_of(project, service="web"):
    return project.spec(service).task_template.container_spec.image


async def test_the_service_follows_the_managers_image(shop, answers):  # noqa: F811
    await shop.deploy(1, {"other": {"image": IMAGE}}, image=IMAGE, pull_policy="never")
    assert image_of(shop).endswith("a" * 64) and image_of(shop, "other").endswith("a" * 64)  # one tag, one digest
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


async def test_an_image_that_no_host_has_is_refused_while_its_registry_is_down(shop, answers, monkeypatch):  # noqa: F811
    answers.local, answers.registry = ABSENT, (500, {"message": "connection refused"})
    answer_for_hosts(monkeypatch, lambda _client, _image: [{"Hostname": "host1"}])
    shop.write(1, image=IMAGE, pull_policy="never")
    assert "would come from its registry" in await shop("deploy", code=1)


@pytest.mark.parametrize(("image", "registry"), [(IMAGE, ABSENT), (f"{IMAGE}@sha256:{'f' * 64}", STRANGERS)])
async def test_an_image_that_no_other_can_replace_deploys(shop, answers, image, registry):  # noqa: F811
    answers.local, answers.registry = ABSENT, registry
    await shop.deploy(1, image=image, pull_policy="never")
    assert image_of(shop) == image


async def test_another_managers_older_image_needs_consent(shop, answers):  # noqa: F811
    answers.local = loaded("b")
    await shop.deploy(1, image=IMAGE, pull_policy="Never")
    answers.local = loaded("a")
    assert "--allow older-image:web" in await shop("deploy", code=1)
    await shop("deploy --allow older-image:web")
    assert image_of(shop).endswith("a" * 64)


@pytest.mark.parametrize(("policy", "code"), [("nevr", 1), ("if_not_present", 0), ("every_1d12h", 0), ("", 0)])
async def test_only_a_known_policy_deploys(shop, answers, policy, code):  # noqa: F811
    shop.write(1, image=IMAGE, pull_policy=policy)
    assert ("pull_policy" in await shop("deploy", code=code)) == bool(code)


async def test_a_newer_image_on_another_host_is_named_also_without_changes(shop, answers):  # noqa: F811
    await shop.deploy(1, image=IMAGE, pull_policy="never")
    assert "host2 has a newer image" in await shop("deploy")
    answers.local = loaded("b")
    assert "newer image" not in await shop("deploy")
