"""The variables of a removed stack expire, unless some data may still need them."""

import json

import pytest

from swarm_agent.manager import history
from swarm_agent.manager.variable_expiry import LIFETIME, count_down
from swarm_agent.model.objects import Secret
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.specs import SecretSpec
from swarm_agent.model.stack.deployments import KEPT
from swarm_agent.model.stack.variables import Variable, VariableExpiry, VariableRecord
from swarm_agent.model.volume.volume_messages import Found, SetAside, VolumeReport
from swarm_agent.model.volume.volumes import HostVolumes, Volume
from tests.unit.api.release_kit import carry_out
from tests.unit.collection.test_history import shop  # noqa: F401

# ruff: noqa: F811
BACKUPS = {"swarm.volumes": "managed", "swarm.backup.repository": "cluster", "swarm.backup.password": "key"}
DATA = {"Type": "volume", "Source": "shop_data", "Target": "/data"}
NFS = {"DriverConfig": {"Name": "local", "Options": {"type": "nfs"}}}


@pytest.fixture(autouse=True)
async def password(shop):
    (shop.folder / "compose.yaml").write_text("services: {web: {image: web}}")
    await shop("env set PASSWORD=hunter2")


async def wait(shop, seconds=LIFETIME):
    await shop.door.store.update(lambda tx: count_down(tx, ["shop"], seconds))


async def run_and_forget(shop, mount, labels=None):
    """Record a service with this mount, and remove all of the stack."""
    template = {"ContainerSpec": {"Image": "db", "Mounts": [mount]}}
    spec = {"Name": "shop_db", "Labels": {STACK: "shop", **(labels or {})}, "TaskTemplate": template}

    async def call(*request):
        status, answer = await shop.door.call(*request)
        assert status < 300, answer

    await call("POST", "/secrets/create", {"Name": "key", "Data": "eA=="})
    await call("POST", "/services/create", spec)
    await carry_out(shop.door)
    await call("DELETE", "/services/shop_db")
    await call("DELETE", "/swarm-agent/v1/deployments?stack=shop")


async def test_they_expire_with_their_earlier_values_as_the_user_was_told(shop):
    await shop("-p other env set A=1")
    await shop("deploy")
    assert "expire 90 days after" in await shop("down")
    await wait(shop)
    assert "expire" not in await shop("env ls")  # a rollback needs them
    await shop("down --forget")
    await shop("down --forget")
    await wait(shop, LIFETIME - 1)
    assert "They expire after" in await shop("env ls") and shop.count(Variable) == 2
    await wait(shop, 1)
    view = shop.door.store.view()
    assert [it.stack for kind in (Variable, VariableRecord, VariableExpiry) for it in view.all(kind)] == ["other"] * 2


async def test_the_module_warns_of_the_expiry_when_it_removes_a_stack(shop, module):
    await shop("deploy")
    assert "expire 90 days after" in str((await module("swarm_stack", name="shop", state="absent"))["warnings"])
    assert "They expire after" in await shop("env ls")
    assert not (await module("swarm_stack", name="shop", state="absent")).get("warnings")


@pytest.mark.parametrize(
    "left",
    [
        Volume(id="v", name="renamed", labels={STACK: "shop"}),
        Volume(id="v", name="shop_data"),
        HostVolumes(id="host", report=VolumeReport(volumes=[Found("shop_data", exists=True)])),
        HostVolumes(id="host", report=VolumeReport(volumes=[Found("shop_of_an_earlier_version", exists=True)])),
        HostVolumes(id="host", report=VolumeReport(set_aside=[SetAside("copy", "shop_data")])),
        Secret(id="s", spec=SecretSpec(name="shop_backup", labels={STACK: "shop"})),
    ],
)
async def test_the_time_begins_when_the_last_thing_of_the_stack_has_gone(shop, left):
    await run_and_forget(shop, DATA)
    await wait(shop, LIFETIME - 1)
    await shop.door.store.update(lambda tx: tx.create(left))
    await wait(shop)
    assert "expire" not in await shop("env ls")
    await shop.door.store.update(lambda tx: tx.delete(type(left), left.id))
    await wait(shop, LIFETIME - 1)
    assert shop.count(Variable) == 1
    await wait(shop, 1)
    assert shop.count(Variable) == 0


@pytest.mark.parametrize(
    ("mount", "labels"),
    [
        (DATA, BACKUPS),
        (DATA | {"Type": "bind", "Source": "/srv/db"}, {}),
        (DATA | {"VolumeOptions": NFS}, {}),
        (DATA | {"Source": "custom-name"}, {}),
    ],
)
async def test_they_stay_for_data_that_can_outlast_the_stack(shop, mount, labels):
    await run_and_forget(shop, mount, labels)
    await wait(shop)
    assert shop.count(Variable) == 1


@pytest.mark.parametrize("between", [["down --forget"], ["deploy --prune"] * (KEPT + 1)])
async def test_they_stay_when_the_history_no_longer_has_the_service_with_such_data(shop, between):
    for number, line in enumerate(["deploy", *between, "deploy"]):
        mounts = [] if number else ["/srv/db:/data"]
        web = {"image": f"web:{number}", "volumes": mounts}
        (shop.folder / "compose.yaml").write_text(json.dumps({"services": {"web": web}}))
        await shop(line)
    await shop("down --forget")
    await wait(shop)
    assert shop.count(Variable) == 1 and "expire" not in await shop("env ls")
    await shop("env rm --all --yes")
    await wait(shop)
    assert shop.count(VariableExpiry) == 0


@pytest.mark.parametrize("line", ["env set NEW=1", "deploy"])
async def test_a_new_value_or_a_deployment_cancels_the_expiry(shop, line):
    await run_and_forget(shop, DATA)
    await shop(line)
    await wait(shop)
    assert "PASSWORD" in await shop("env ls") and shop.count(VariableExpiry) == 0


async def test_those_of_a_stack_that_has_never_run_stay(shop):
    await carry_out(shop.door)
    await shop("down --forget")
    await wait(shop)
    assert shop.count(Variable) == 1


@pytest.mark.parametrize("is_told", [True, False])
async def test_a_history_that_others_push_out_begins_it_only_after_swarm_down(shop, monkeypatch, is_told):
    monkeypatch.setattr(history, "ABANDONED", 0)
    await shop("deploy")
    await shop("down")
    if not is_told:
        await carry_out(shop.door)
    await shop("-p other deploy")
    await wait(shop)
    assert not history.of_stack(shop.door.store.view(), "shop") and shop.count(Variable) == (not is_told)
