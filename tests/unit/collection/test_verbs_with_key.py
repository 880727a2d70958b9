"""The verbs of `swarm` through the listener for access keys."""

import asyncio
import re
import time
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from swarm_agent.api.keyed.door import KeyDoor
from swarm_agent.api.listener import KEY_SOCKET, listen
from swarm_agent.api.proxy import join
from swarm_agent.model import times
from swarm_agent.model.objects import Secret, Service
from swarm_agent.model.stack.access import AccessKey, Grant
from swarm_agent.model.stack.variables import VariableExpiry
from swarm_agent.system.engine import connect
from swarm_cli.project import logs
from swarm_client.deploy.moving import lock
from swarm_client.deploy.phases import releasing
from swarm_client.transport.manager import Manager
from tests.unit.api.kit import raw_engine

from .test_history import Shop, shop  # noqa: F401
from .test_ownership import write


@pytest.fixture
async def ci(shop, tmp_path, capsys, monkeypatch):  # noqa: F811
    """Like `shop`, with a deploy key for that stack. A relay stands in for the login program."""

    async def log_in(reader, writer):
        sock = await connect(str(tmp_path / KEY_SOCKET))
        await asyncio.get_running_loop().sock_sendall(sock, b"id\n")
        await join(reader, writer, sock)

    monkeypatch.setattr(Manager, "uses_key", property(lambda it: it.endpoint.url.endswith("login.sock")))
    key = AccessKey(id="id", name="ci", grant=Grant(role="deploy", stacks=["shop"]))
    await shop.door.store.update(lambda tx: tx.create(key))
    door = KeyDoor(shop.door.node, shop.door.engine, listen(tmp_path / KEY_SOCKET, "root"))
    await door.start()
    async with raw_engine(tmp_path / "login.sock", log_in):
        yield Shop(SimpleNamespace(path=tmp_path / "login.sock", store=shop.door.store), shop.folder, capsys)
    await door.stop()


async def change_grant(ci, **changes):
    key = ci.door.store.view().get(AccessKey, "id")
    await ci.door.store.update(lambda tx: tx.update(replace(key, grant=replace(key.grant, **changes))))


async def test_a_key_deploys_restarts_and_rolls_back_after_an_administrator(shop, ci):  # noqa: F811
    await shop.deploy(1, volumes=["a:/a"])
    await shop("deploy -p blog")
    assert "blog" not in await ci.deploy(2, image="web:1", volumes=["a:/a"])
    await ci("rollback --yes")
    assert ci.key() == "key 1"
    await ci("restart")
    assert (await ci.history("User"))[1:] == ["access key ci"] * 2
    assert "web" in await ci("ps")


async def test_view_reads_and_is_told_what_a_change_needs(ci):
    await ci.deploy(1)
    await change_grant(ci, role="view")
    for line in ("ps", "history", "explain shop_web"):
        await ci(line)
    for line in (
        "deploy",
        "deploy --dry-run",
        "rollback --yes",
        "restart",
        "down",
        "run web id",
        "volume backup shop_a",
    ):
        assert "role deploy" in await ci(line, code=1), line


async def test_other_verbs_and_stacks_are_refused_before_any_change(shop, ci):  # noqa: F811
    await shop.deploy(1)
    await shop("deploy -p blog")
    before = ci.door.store.index
    for line in ("down --forget", "status", "volume rm shop_a", "explain --lose first"):
        assert "administrators only" in await ci(line, code=1), line
    for verb in ("ps", "logs", "history", "deploy", "deploy --dry-run", "restart", "rollback"):
        assert "stack shop" in await ci(f"{verb} -p blog", code=1), verb
    assert ci.door.store.index == before


async def test_a_refusal_names_the_command_and_what_a_key_can_use(ci):
    await ci.deploy(1)
    refusal = await ci("explain --lose first", code=1)
    assert "`swarm explain --lose`" in refusal and "administrators" in refusal
    for line in ("status", "top"):
        assert "`swarm ps`" in await ci(line, code=1), line


async def test_following_logs_ends_with_the_key(ci, monkeypatch):
    await ci.deploy(1)
    follow, loop = logs._Reader.follow, asyncio.get_running_loop()

    def follow_after_removal(reader, **options):
        asyncio.run_coroutine_threadsafe(ci.door.store.update(lambda tx: tx.delete(AccessKey, "id")), loop).result()
        follow(reader, **options)

    monkeypatch.setattr(logs._Reader, "follow", follow_after_removal)
    refusal = await ci(f"logs -f --until {time.time() + 30}", code=1)
    assert "removed" in refusal and "`swarm access add`" in refusal


async def test_the_agent_compares_names_with_other_stacks_and_the_plan_warns_of_paths(shop, ci):  # noqa: F811
    services = {"db": {"image": "db", "volumes": ["/srv/pg:/data"]}}
    write(shop.folder, {"services": services, "networks": {"default": {"name": "back"}}})
    assert "cannot check" not in await shop("deploy -p blog")
    for allow in ([], ["network=back", "bind=/srv/pg"]):
        await change_grant(ci, allow=allow)
        assert re.search(r"network back.* db .*taken", await ci("deploy", code=1))
    write(shop.folder, {"services": services})
    told = await ci("deploy")
    assert re.search(r"cannot check .*/srv/pg", told)
    assert "cannot check" not in await ci("deploy")


async def test_a_key_does_not_try_the_early_transfer_that_is_for_administrators(shop, ci, monkeypatch):  # noqa: F811
    plans = []
    monkeypatch.setattr(releasing, "announce_images", lambda _services, plan: plans.append(plan))
    await shop.deploy(1)
    assert len(plans) == 1
    await ci.deploy(2)
    assert len(plans) == 1


async def test_a_key_takes_its_stack_down_and_is_asked_if_it_cannot_bring_it_back(shop, ci):  # noqa: F811
    await ci.deploy(1)
    await ci("down")
    assert ci.count(Service) == 0
    await ci("rollback --yes")
    assert ci.key() == "key 1"
    await shop.deploy(2, cap_add=["NET_ADMIN"])
    assert "loses capability=NET_ADMIN" in await ci("down", code=1)
    await ci("down --yes")


async def test_stacks_whose_secrets_get_the_same_name_both_rotate_and_roll_back(shop, ci):  # noqa: F811
    keys = {"shop": "api_key", "shop_api": "key"}

    async def type_as(stack, line, version):
        await change_grant(ci, stacks=[stack])
        services = {"web": {"image": "web", "secrets": [keys[stack]]}}
        write(ci.folder, {"services": services, "secrets": {keys[stack]: {"file": "key"}}})
        (ci.folder / "key").write_text(f"{stack} {version}")
        await ci(f"{line} -p {stack}")
        assert "no changes" in await shop(f"deploy --dry-run -p {stack}")

    for line, version in (("deploy", 1), ("deploy", 2), ("rollback --yes", 1)):
        for stack in keys if line == "deploy" else reversed(keys):
            await type_as(stack, line, version)
    assert (ci.key(), ci.count(Secret)) == ("shop 1", 2)


async def test_a_rollback_finds_a_name_for_a_secret_whose_own_went_to_another_stack(shop, ci):  # noqa: F811
    await ci.deploy(1)
    await ci.deploy(2)
    await shop.door.call("POST", "/secrets/create", {"Name": "shop_key_v1", "Data": "eA=="})
    await ci("rollback --yes")
    assert ci.key() == "key 1"


def test_stacks_with_long_names_have_their_own_locks():
    names = [lock.name_lock("a" * 52 + end) for end in ("", "b", "c")]
    assert len(set(names)) == 3 and max(map(len, names)) <= 64 and names[0] == "a" * 52 + ".move-lock"


async def test_the_user_of_a_key_is_warned_before_it_expires(ci):
    def add_old_key(tx):
        key = tx.get(AccessKey, "id")
        tx.delete(AccessKey, "id")
        tx.now = "2020-01-01T00:00:00.000000000Z"
        tx.create(replace(key, expires_at=times.rfc3339(time.time_ns() + 86400 * times.SECOND)))

    assert "expires" not in await ci.deploy(1)
    await ci.door.store.update(add_old_key)
    assert re.search(r"warning: .*key ci expires", await ci("ps"))


async def test_a_blank_variable_does_not_empty_a_config_with_a_contested_name(shop, ci):  # noqa: F811
    await shop.door.call("POST", "/configs/create", {"Name": "shop_ini_v1", "Data": "eA=="})
    services = {"web": {"image": "web", "configs": ["ini"]}}
    write(ci.folder, {"services": services, "configs": {"ini": {"content": "token=${TOKEN};"}}})
    (ci.folder / ".env").write_text("TOKEN=abc")
    await ci("deploy")
    (ci.folder / ".env").write_text("TOKEN=")
    assert "--allow empty:TOKEN" in await ci("deploy", code=1)


async def test_down_leaves_what_another_stack_uses_and_says_so(shop, ci):  # noqa: F811
    await ci.deploy(1)
    guest = {
        "services": {"peek": {"image": "peek", "secrets": ["key"]}},
        "networks": {"default": {"external": True, "name": "shop_default"}},
        "secrets": {"key": {"external": True, "name": "shop_key_v1"}},
    }
    write(shop.folder, guest)
    await shop("deploy -p blog")
    assert "secret shop_key_v1 stays" in await ci.deploy(2)
    for line in ("down --dry-run", "down"):
        told = await ci(line)
        assert told.count("network shop_default stays") == told.count("secret shop_key_v1 stays") == 1
        assert "blog" not in told
    assert (ci.count(Service), ci.count(Secret)) == (1, 1)


async def test_a_volume_with_another_stacks_prefix_is_to_be_renamed(ci):
    other = AccessKey(id="other", name="other", grant=Grant(role="deploy", stacks=["shop_api"]))
    await ci.door.store.update(lambda tx: tx.create(other))
    write(ci.folder, {"services": {"web": {"image": "web", "volumes": ["api_data:/d"]}}, "volumes": {"api_data": {}}})
    told = await ci("deploy", code=1)
    assert re.search(r"shop_api_data.*Rename", told) and "borrowed" not in told and "--allow" not in told


async def test_a_key_is_not_told_to_create_what_it_cannot_see(ci):
    networks = {"default": {"external": True, "name": "back"}}
    write(ci.folder, {"services": {"web": {"image": "web"}}, "networks": networks})
    told = await ci("deploy", code=1)
    assert "--allow network=back" in told and "does not have it" not in told
    await change_grant(ci, allow=["network=back"])
    assert "does not have it" in await ci("deploy", code=1)


async def test_a_keys_deployment_with_backups_rules_out_the_expiry_of_its_variables(ci):
    backups = {"swarm.backup.repository": "cluster", "swarm.backup.password": "key"}
    assert "not recorded" not in await ci.deploy(1, volumes=["a:/data"], labels=backups)
    assert await ci.history("Result") == ["succeeded"]
    assert [(it.id, it.never) for it in ci.door.store.view().all(VariableExpiry)] == [("shop", True)]
