"""A verb without a way back asks a person first, and never a script."""

import pytest

from swarm_agent.model.objects import Service
from swarm_agent.model.volume.volumes import Volume
from swarm_client.resources import volume_changes
from tests.support.terminal import answering

from .test_history import shop  # noqa: F401
from .test_verbs_with_key import ci  # noqa: F401

# ruff: noqa: F811


@pytest.mark.parametrize(
    ("preparation", "line"),
    [
        ("", "volume rm shop_old"),
        ("", "volume rm old"),
        ("", "access rm ci"),
        ("deploy", "down --forget"),
        ("secret create mine key", "secret rm mine"),
        ("notify set addresses", "notify set addresses"),
        ("notify set addresses", "notify off"),
        ("ui token create ann", "ui token rm ann"),
    ],
)
async def test_no_changes_nothing_and_one_yes_is_enough(shop, ci, monkeypatch, preparation, line):
    monkeypatch.setattr(volume_changes, "await_removal", lambda *_: None)
    store = shop.door.store
    shop.write(1)
    (shop.folder / "addresses").write_text("json://127.0.0.1:9/")
    await store.update(lambda tx: tx.create(Volume(id="old", name="shop_old")))
    with answering("n"):
        await shop(preparation or "ls")
        before = store.index
        assert "[y/N]" in await shop(line, code=1)
    assert shop.count(Service) if line.startswith("down") else store.index == before  # `down` has taken a lock
    with answering("y"):
        await shop(line)
    assert store.index > before and not shop.count(Service)


async def test_a_pipeline_with_a_terminal_is_not_asked(shop):
    await shop.deploy(1)
    with answering("n", CI="true"):
        assert "[y/N]" not in await shop("down --forget")


async def test_the_state_backups_and_their_files_are_not_replaced_unasked(shop):
    shop.write(1)
    await shop("secret create mine compose.yaml")
    labels = {"swarm.backup.repository": "cluster", "swarm.backup.password": "mine"}
    await shop.door.call("POST", "/swarm-agent/v1/state-backups", {"Labels": labels})
    for line in ("off", "set --repository /other --password mine", "save key --key-file key"):
        with answering("n"):
            assert "[y/N]" in await shop(f"state {line}", code=1)


async def test_a_replaced_setting_of_the_routers_is_printed(shop):
    await shop("route set trusted_proxies=192.0.2.0/24")
    assert "trusted_proxies was '192.0.2.0/24'" in await shop("route set trusted_proxies=")
