"""The verbs of `swarm` through the listener for access keys."""

import asyncio
import time
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from swarm_agent.api.keyed.door import KeyDoor
from swarm_agent.api.listener import KEY_SOCKET, listen
from swarm_agent.api.proxy import join
from swarm_agent.engine import connect
from swarm_agent.model.stack.access import AccessKey, Grant
from swarm_cli.project import logs
from swarm_client.deploy import run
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
    for line in ("deploy", "deploy --dry-run", "rollback --yes", "restart", "run web id", "volume backup shop_a"):
        assert "needs the role deploy" in await ci(line, code=1), line


async def test_other_verbs_and_stacks_are_refused_before_any_change(shop, ci):  # noqa: F811
    await shop.deploy(1)
    await shop("deploy -p blog")
    before = ci.door.store.index
    for line in ("down", "down web", "status", "volume rm shop_a", "explain --lose first"):
        assert "administrators only" in await ci(line, code=1), line
    for verb in ("ps", "logs", "history", "deploy", "deploy --dry-run", "restart", "rollback"):
        assert "stack shop" in await ci(f"{verb} -p blog", code=1), verb
    assert ci.door.store.index == before


async def test_a_refusal_names_the_command_and_what_a_key_can_use(ci):
    await ci.deploy(1)
    assert "`swarm explain --lose` is for administrators only" in await ci("explain --lose first", code=1)
    for line in ("status", "top"):
        assert "`swarm ps`" in await ci(line, code=1), line


async def test_following_logs_ends_with_the_key(ci, monkeypatch):
    await ci.deploy(1)
    follow, loop = logs._Reader.follow, asyncio.get_running_loop()

    def follow_after_removal(reader):
        asyncio.run_coroutine_threadsafe(ci.door.store.update(lambda tx: tx.delete(AccessKey, "id")), loop).result()
        follow(reader)

    monkeypatch.setattr(logs._Reader, "follow", follow_after_removal)
    assert "error: this access key was removed" in await ci(f"logs -f --until {time.time() + 30}", code=1)


async def test_the_plan_says_what_it_could_not_compare_with_other_stacks(shop, ci):  # noqa: F811
    services = {"db": {"image": "db", "volumes": ["/srv/pg:/data"]}}
    write(shop.folder, {"services": services, "networks": {"default": {"name": "back"}}})
    assert "cannot check" not in await shop("deploy -p blog")
    await change_grant(ci, allow=["network=back", "bind=/srv/pg"])
    write(shop.folder, {"services": services, "networks": {"default": {"name": "back", "external": True}}})
    told = await ci("deploy")
    assert "cannot check whether another stack has the name db on network back" in told
    assert "cannot check whether another stack writes to /srv/pg" in told
    assert "cannot check" not in await ci("deploy")


async def test_a_key_does_not_try_the_early_transfer_that_is_for_administrators(shop, ci, monkeypatch):  # noqa: F811
    plans = []
    monkeypatch.setattr(run, "announce", lambda _services, plan: plans.append(plan))
    await shop.deploy(1)
    assert len(plans) == 1
    await ci.deploy(2)
    assert len(plans) == 1
