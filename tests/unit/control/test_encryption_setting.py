"""The cluster's encryption: who may turn it on, when the next stage comes, and what the report says."""

from __future__ import annotations

import asyncio
import random
import re

import pytest
from msgspec.structs import replace

from swarm_agent.manager.control import cluster, encryption, levels
from swarm_agent.manager.encryption_switch import EncryptionSwitch, encrypt_before_join
from swarm_agent.model.errors import FailedPrecondition, InvalidArgument
from swarm_agent.model.levels import V0_11
from swarm_agent.model.network.encryption import LABEL, WIREGUARD
from swarm_agent.model.objects import (
    Cluster,
    EngineDescription,
    Node,
    NodeDescription,
    NodeStatus,
    PluginDescription,
)
from swarm_agent.model.report.encryption_stages import EncryptionStage, HostEncryption
from swarm_agent.model.report.host_use import MEMBER, HostUse
from swarm_agent.model.specs import SwarmSpec
from swarm_agent.status.encryption import problems
from swarm_client.rules.levels import OLDEST
from tests.memory_store import memory_store

OFF, PREPARED, SENDING, ON = EncryptionStage
PUBLIC = "93.184.216.34"
LACKING = "wireguard-go is not installed"


def node(name, stage=OFF, *, able=True, state="ready", address="10.1.1.1", **told):
    plugins = [PluginDescription(type="Log", name="local"), *([WIREGUARD] if able else [])]
    report = None if stage is OFF else HostEncryption(stage=stage, **told)
    about = NodeDescription(hostname=name, engine=EngineDescription(plugins=plugins), encryption=report)
    status = NodeStatus(state=state, addr=address)
    return Node(id=name, description=about, status=status, host_uses=[HostUse(MEMBER, address)])


def cluster_at(stage, setting):
    return Cluster(id="c", spec=SwarmSpec(labels={LABEL: setting} if setting else {}), encryption=stage)


async def store_with(*nodes, stage=OFF, setting="", level=OLDEST):
    store = memory_store()
    await store.update(lambda tx: [tx.create(one) for one in (cluster_at(stage, setting), *nodes)])
    await store.update(lambda tx: levels.raise_to(tx, level))
    return store


async def set_labels(store, labels):
    version = store.view().cluster().version.index
    await store.update(lambda tx: cluster.update_cluster(tx, version, SwarmSpec(labels=labels), random.Random(1)))
    return store.view().cluster().spec.labels


async def test_it_is_refused_while_a_host_cannot_encrypt():
    store = await store_with(node("a"), node("b", able=False), node("c", able=False, state="down"))
    with pytest.raises(FailedPrecondition, match=r"\bb, c \(down.* encrypt.*install"):
        await set_labels(store, {LABEL: "on"})


async def test_it_is_refused_with_another_value():
    with pytest.raises(InvalidArgument, match=f"{LABEL}: 'true'"):
        await set_labels(await store_with(node("a")), {LABEL: "true"})


async def test_only_the_value_off_ends_it_and_a_broken_host_blocks_no_other_update():
    store = await store_with(node("a", able=False), stage=ON, setting="on")
    assert await set_labels(store, {"team": "b"}) == {LABEL: "on", "team": "b"}
    assert await set_labels(store, {LABEL: "off"}) == {LABEL: "off"}
    assert await set_labels(store, {"team": "b"}) == {LABEL: "off", "team": "b"}


@pytest.mark.parametrize(("stage", "setting"), [(ON, "on"), (OFF, "on"), (SENDING, "off")])
async def test_a_host_that_cannot_encrypt_may_not_join(stage, setting):
    view = (await store_with(stage=stage, setting=setting)).view()
    encryption.check_joining(view, "")
    with pytest.raises(FailedPrecondition, match=LACKING):
        encryption.check_joining(view, LACKING)


@pytest.mark.parametrize(
    ("given", "address", "lacking", "expected"),
    [
        (None, PUBLIC, "", "on"),
        (None, "10.1.1.1", "", None),
        (None, "100.64.0.1", "", None),
        ("off", PUBLIC, "", "off"),
        ("on", "10.1.1.1", "", "on"),
        (None, PUBLIC, LACKING, None),
    ],
)
def test_a_new_cluster_has_it_on_a_public_address(given, address, lacking, expected):
    spec = SwarmSpec(labels={LABEL: given} if given else {})
    assert encryption.of_new_cluster(spec, address, lacking).labels.get(LABEL) == expected


def test_a_host_that_cannot_encrypt_creates_no_encrypted_cluster():
    with pytest.raises(FailedPrecondition, match=LACKING):
        encryption.of_new_cluster(SwarmSpec(labels={LABEL: "on"}), PUBLIC, LACKING)


@pytest.mark.parametrize(
    ("stage", "setting", "other", "expected"),
    [
        (OFF, "on", node("b"), PREPARED),
        (PREPARED, "on", node("b"), PREPARED),
        (PREPARED, "on", node("b", state="unknown"), PREPARED),
        (PREPARED, "on", node("b", state="down"), SENDING),
        (PREPARED, "on", node("b", PREPARED, silent=["10.1.1.1"]), PREPARED),
        (PREPARED, "on", node("b", PREPARED, problem=LACKING), PREPARED),
        (SENDING, "on", node("b", PREPARED), SENDING),
        (SENDING, "off", node("b", ON), SENDING),
        (SENDING, "off", node("b", ON, problem="a failure"), PREPARED),
        (PREPARED, "off", node("b", PREPARED, silent=["10.1.1.1"]), OFF),
        (PREPARED, "off", node("b", PREPARED, unanswered=["10.1.1.1"]), PREPARED),
        (PREPARED, "off", node("b", PREPARED, unanswered=["10.1.1.1"], state="down"), OFF),
        (PREPARED, "off", node("b", PREPARED, unanswered=["10.1.1.1"], problem="a failure"), OFF),
        (PREPARED, "on", node("b", PREPARED, unanswered=["10.1.1.1"]), SENDING),
    ],
)
def test_the_next_stage_waits_for_each_host_that_it_would_cut_off(stage, setting, other, expected):
    assert encryption.next_stage(cluster_at(stage, setting), [node("a", stage), other]) is expected


@pytest.mark.parametrize("lost", [{"state": "down"}, {"problem": "a failure"}])
def test_a_host_that_is_down_or_stuck_need_not_answer_in_clear_text(lost):
    hosts = [node("a", PREPARED, unanswered=["10.1.1.2"]), node("b", ON, address="10.1.1.2", **lost)]
    assert encryption.next_stage(cluster_at(PREPARED, "off"), hosts) is OFF


async def test_the_leader_takes_one_stage_for_each_confirmation():
    store = await store_with(node("a"), setting="on")
    switch, seen = EncryptionSwitch(store), []
    while not encryption.report(store.view()).settled:
        await switch.reconcile()
        await switch.reconcile()
        seen.append(store.view().cluster().encryption)
        assert encryption.report(store.view()).waiting_for == ["a"]
        told = node("a", seen[-1]).description
        await store.update(lambda tx, told=told: tx.update(replace(tx.get(Node, "a"), description=told)))
    assert seen == [PREPARED, SENDING, ON]


async def test_the_report_names_silent_hosts_and_trusts_no_host_that_is_down():
    hosts = node("a", ON, silent=["10.1.1.2"]), node("b", ON, address="10.1.1.2"), node("c", ON, state="down")
    view = (await store_with(*hosts, stage=ON, setting="on")).view()
    report = encryption.report(view)
    assert [entry.stage for entry in report.nodes] == ["on", "on", "unknown"]
    [text], [problem] = report.problems, problems(view)
    assert re.search(r"^a .*WireGuard .*\bb: .*4790/udp", text)
    assert (problem.name, problem.severity) == ("a", "bad")


async def test_the_report_warns_of_clear_text_on_a_public_address():
    hosts = node("a"), node("b", address=PUBLIC)
    assert re.search(rf"clear text .* b \({PUBLIC}\)", encryption.report((await store_with(*hosts)).view()).warning)
    assert not encryption.report((await store_with(hosts[1])).view()).warning
    assert not encryption.report((await store_with(*hosts, setting="on")).view()).warning


def setting_of(store):
    return store.view().cluster().spec.labels.get(LABEL, "")


async def confirm_stages(store, name):
    """Play the leader's loop, and a host that applies each stage."""
    while True:
        await EncryptionSwitch(store).reconcile()
        told = node(name, store.view().cluster().encryption).description
        await store.update(lambda tx, told=told: tx.update(replace(tx.get(Node, name), description=told)))
        await asyncio.sleep(1)


@pytest.mark.parametrize(("member", "joining"), [("10.1.1.1", PUBLIC), (PUBLIC, "10.1.1.2")])
async def test_a_join_over_the_internet_waits_until_the_members_encrypt(member, joining):
    store = await store_with(node("a", address=member))
    host = asyncio.create_task(confirm_stages(store, "a"))
    await encrypt_before_join(store, node("b", address=joining), "")
    host.cancel()
    assert setting_of(store) == "on" and store.view().cluster().encryption.sends


@pytest.mark.parametrize(("setting", "address"), [("off", PUBLIC), ("", "10.1.1.2")])
async def test_a_private_join_and_the_owners_choice_need_no_encryption(setting, address):
    store = await store_with(node("a", able=False), setting=setting)
    await encrypt_before_join(store, node("b", address=address), LACKING)
    assert setting_of(store) == setting


@pytest.mark.parametrize(("able", "lacking", "reason"), [(False, "", "a cannot encrypt"), (True, LACKING, LACKING)])
async def test_a_public_host_is_refused_if_any_host_cannot_encrypt(able, lacking, reason):
    store = await store_with(node("a", able=able))
    with pytest.raises(FailedPrecondition, match=f"{PUBLIC}.*{reason}.*`swarm encryption off`"):
        await encrypt_before_join(store, node("b", address=PUBLIC), lacking)
    assert setting_of(store) == ""


async def test_a_public_host_is_refused_while_the_members_do_not_reach_each_other_by_wireguard():
    hosts = node("a", PREPARED, silent=["10.1.1.2"]), node("b", PREPARED, address="10.1.1.2")
    store = await store_with(*hosts, stage=PREPARED, setting="on")
    with pytest.raises(FailedPrecondition, match="4790/udp"):
        await encrypt_before_join(store, node("c", address=PUBLIC), "")


@pytest.mark.parametrize(
    ("other", "setting", "level", "expected"),
    [
        (node("b", address=PUBLIC), "", V0_11, "on"),
        (node("b", address=PUBLIC), "off", V0_11, "off"),
        (node("b", address=PUBLIC), "", OLDEST, ""),  # an upgrade is under way
        (node("b", address=PUBLIC, able=False), "", V0_11, ""),
        (node("b", address="10.1.1.2"), "", V0_11, ""),
        (replace(node("b", address="10.1.1.2"), status=NodeStatus(state="ready", addr=PUBLIC)), "", V0_11, ""),
    ],
)
async def test_the_leader_turns_it_on_when_a_members_data_path_is_public(other, setting, level, expected):
    store = await store_with(node("a"), other, setting=setting, level=level)
    await EncryptionSwitch(store).reconcile()
    assert setting_of(store) == expected


async def test_clear_text_that_nobody_has_chosen_is_a_problem():
    hosts = node("a", able=False), node("b", address=PUBLIC)
    [problem] = problems((await store_with(*hosts)).view())
    assert (problem.name, problem.severity) == ("a", "bad")
    assert not list(problems((await store_with(*hosts, setting="off")).view()))
