"""Which survivor becomes the quorum, which nodes count as lost, and when nothing may be changed."""

from __future__ import annotations

import json
import re

import pytest

from swarm_agent.model.base import encode
from swarm_agent.model.errors import HOST_REMOVED
from swarm_agent.model.report.quorum import (
    LostNode,
    ManagerPosition,
    ObservedNode,
    Presence,
    QuorumRecovery,
    QuorumReport,
    VolumeAtRisk,
)
from swarm_agent.model.times import SECOND, rfc3339
from swarm_client.operations.quorum_plan import make_plan
from swarm_client.rules.reasons import REMOVED
from swarm_client.rules.remedies import advise_commands

NOW = 1_800_000_000
ADDRESSES = {f"h{number}": [f"10.0.0.{number}"] for number in range(1, 7)}  # five managers and a worker


def position(number, term=3, index=50, has_leader=False):
    return ManagerPosition(raft_id=number, term=term, index=index, has_leader=has_leader)


def observed(number, presence=Presence.NOTHING, position=None):
    names = {"id": f"n{number}", "hostname": f"h{number}", "addr": f"10.0.0.{number}"}
    return ObservedNode(**names, votes=number <= 5, presence=presence, position=position)


def host(number, **fields):
    report = QuorumReport(**{"state": "active", "node_id": f"n{number}", "cluster_id": "c", **fields})
    return {**json.loads(encode(report)), "Now": NOW}


def manager(number, *seen, term=3, index=50, has_leader=False, without=(), **fields):
    nodes = {f"n{it}": observed(it) for it in range(1, 7) if it not in without} | {it.id: it for it in seen}
    own, changed = position(number, term, index, has_leader), rfc3339((NOW - 600) * SECOND)
    return host(number, position=own, has_leader=has_leader, nodes=[*nodes.values()], changed_at=changed, **fields)


def recovery(*numbers, finished):
    lost = [LostNode(id=f"n{it}", hostname=f"h{it}", addr=f"10.0.0.{it}") for it in numbers]
    return QuorumRecovery(at=rfc3339(NOW * SECOND), lost=lost, dismissed=[2, 3, 4, 5], finished=finished)


def test_a_higher_term_beats_a_longer_log_and_a_worker_that_only_a_survivor_reaches_stays():
    volume = VolumeAtRisk(name="data", node_id="n3", backup="abcdef0123", time=rfc3339((NOW - 7200) * SECOND))
    first = manager(1, observed(6, Presence.AGENT), index=90)
    found = make_plan({"h1": first, "h2": manager(2, term=4, volumes=[volume])}, ADDRESSES)
    assert (found["action"], found["host"], found["lost"]) == ("force", "h2", ["n3", "n4", "n5"])
    assert found["lost_hosts"] == ["h3", "h4", "h5"]
    text = "\n".join(found["lines"])
    assert "last changed 10 minutes ago" in text and "backup abcdef01" in text and "(2 hours old)" in text


@pytest.mark.parametrize(
    ("reports", "text"),
    [
        ({"h1": manager(1), "h2": manager(2, has_leader=True)}, "quorum.* h2"),
        ({"h1": manager(1), "h6": host(6, has_leader=True)}, "h6 has a leader"),
        ({"h1": manager(1, observed(2, Presence.AGENT, position(2, has_leader=True)))}, "h2 .*another manager.*quorum"),
        ({"h1": manager(1, observed(2, Presence.AGENT, position(2, index=51)))}, "h2 .*newer state.* h1"),
        ({"h1": manager(1, observed(2, Presence.AGENT))}, "h2 .*newer state.* h1"),
        ({"h1": manager(1), "h2": manager(2, observed(3, Presence.AGENT, position(3)))}, "majority.*2377/tcp"),
        ({"h1": manager(1), "h2": host(2, state="locked", node_id="")}, "h2 is locked"),
        ({"h1": manager(1), "h2": host(2, state="stopped", node_id="")}, "systemctl start swarm-agent"),
        ({"h1": manager(1), "h6": host(6, cluster_id="other")}, "same cluster.*h6"),
        ({"h6": host(6)}, "state backup.*swarm_backup_key_file"),
        (
            {
                "h1": manager(1, has_leader=True, recovery=recovery(2, finished=False)),
                "h2": manager(2, has_leader=True),
            },
            "h2 .*leads.*recovery",
        ),
    ],
)
def test_refusals(reports, text):
    found = make_plan(reports, ADDRESSES)
    assert not found["action"] and re.search(text, found["refusals"][0])


@pytest.mark.parametrize(
    ("reports", "ansible_words", "command_words"),
    [
        ({"h1": manager(1), "h2": host(2, state="locked", node_id="")}, "swarm_unlock_key", "--unlock-key-file"),
        ({"h6": host(6)}, "swarm_backup_key_file", "--password-file"),
        ({"h6": host(6, state="absent", node_id="")}, "restore.yml", "`swarm restore`"),
        ({"h1": manager(1, has_leader=True)}, "replace_node.yml", "`swarm host replace"),
    ],
)
def test_a_refusal_advises_the_front_end_that_the_user_has_started(reports, ansible_words, command_words):
    [for_playbook] = make_plan(reports, ADDRESSES)["refusals"]
    with advise_commands():
        [for_command] = make_plan(reports, ADDRESSES)["refusals"]
    assert ansible_words in for_playbook and command_words not in for_playbook
    assert command_words in for_command and ansible_words not in for_command


def test_a_manager_without_a_login_survives_if_its_log_is_not_newer():
    found = make_plan({"h1": manager(1, observed(2, Presence.AGENT, position(2)))}, ADDRESSES)
    assert found["lost"] == ["n3", "n4", "n5", "n6"]


def test_a_reinstalled_host_stays_in_the_inventory_and_a_machine_without_an_agent_is_named():
    empty = host(2, state="absent", node_id="", cluster_id="")
    found = make_plan({"h1": manager(1, observed(3, Presence.MACHINE)), "h2": empty}, ADDRESSES)
    assert "n2" in found["lost"] and "h2" not in found["lost_hosts"]
    text = "\n".join(found["lines"])
    assert re.search(r"h2 runs.*site\.yml", text) and re.search(r"10\.0\.0\.3.*no agent", text)


def test_the_consent_does_not_cover_a_host_that_was_lost_after_it():
    agreed = make_plan({"h1": manager(1), "h6": host(6)}, ADDRESSES)
    assert make_plan({"h1": manager(1), "h6": host(6)}, ADDRESSES, agreed)["action"] == "force"
    assert "have changed" in make_plan({"h1": manager(1)}, ADDRESSES, agreed)["refusals"][0]


def test_each_interruption_is_taken_up():
    forcing = make_plan({"h1": manager(1, has_leader=True, forcing=True), "h2": manager(2, index=60)}, ADDRESSES)
    assert (forcing["action"], forcing["host"]) == ("force", "h1")

    back = observed(4, Presence.AGENT)
    halfway = manager(1, back, has_leader=True, without=[2], recovery=recovery(2, 3, 4, finished=False))
    resumed = make_plan({"h1": halfway}, ADDRESSES)
    assert (resumed["action"], resumed["lost"], resumed["lost_hosts"]) == ("resume", ["n3"], ["h2", "h3"])

    done = manager(1, has_leader=True, without=[2, 3], recovery=recovery(2, 3, finished=True))
    stale = make_plan({"h1": done, "h3": host(3, state="error", error=HOST_REMOVED, error_kind=REMOVED)}, ADDRESSES)
    assert (stale["action"], stale["lost_hosts"]) == ("forget", ["h2", "h3"])
    assert "has a quorum" in make_plan({"h1": done}, {"h1": ["10.0.0.1"]})["refusals"][0]


def test_a_new_host_under_a_lost_name_stays_in_the_inventory_while_it_is_down():
    namesake = ObservedNode(id="new", hostname="h2", addr="10.0.0.2", presence=Presence.NOTHING)
    done = manager(1, namesake, has_leader=True, without=[2], recovery=recovery(2, finished=True))
    assert not make_plan({"h1": done}, ADDRESSES)["lost_hosts"]


def test_without_a_manager_a_worker_plans_with_a_state_backup():
    worker = host(6, address="10.0.0.6:2377")
    refused = make_plan({"h6": worker}, ADDRESSES)
    assert refused["worker"] == "h6" and "swarm_backup_key_file" in refused["refusals"][0]
    found = make_plan({"h6": manager(6, from_backup=True, access_keys=["anna", "ci"])}, ADDRESSES)
    assert (found["action"], found["host"], found["from_backup"]) == ("force", "h6", True)
    assert "state backup" in found["lines"][0] and "(10 minutes old)" in found["lines"][0]
    assert "anna, ci" in found["lines"][1]
    assert make_plan({"h6": manager(6, observed(1, Presence.AGENT), from_backup=True)}, ADDRESSES)["refusals"]
    assert "restore.yml" in make_plan({"h6": host(6, state="absent", node_id="")}, ADDRESSES)["refusals"][0]


BACKUP = {"backup": "abcdef0123", "time": rfc3339((NOW - 7200) * SECOND)}
PINNED = VolumeAtRisk(name="data", node_id="n3", constraints=["node.hostname==h3"], **BACKUP)


@pytest.mark.parametrize("fields", [{}, {"has_leader": True, "recovery": recovery(2, 3, finished=False)}])
def test_a_node_waits_for_its_replacement_if_no_survivor_can_take_its_volume(fields):
    other = VolumeAtRisk(name="files", node_id="n3", **BACKUP)
    found = make_plan({"h1": manager(1, volumes=[PINNED, other], **fields)}, ADDRESSES)
    assert list(found["kept"]) == ["n3"] and "h3" not in found["lost_hosts"] and "h2" in found["lost_hosts"]
    text = "\n".join(found["lines"])
    assert "node.hostname==h3" in text and "replace_node.yml -e swarm_node=h3" in text and "data, files" in text
    assert "is recovered" not in text and "(10.0.0.3) is lost, and is removed" not in text


def test_the_plan_names_a_newer_backup_that_only_lost_hosts_have():
    volume = VolumeAtRisk(name="data", node_id="n3", last_time=rfc3339(NOW * SECOND), last_hosts=["h2", "h3"], **BACKUP)
    text = "\n".join(make_plan({"h1": manager(1, volumes=[volume])}, ADDRESSES)["lines"])
    assert re.search(r"2027-01-15T08:00:00Z.* only .*h2, h3", text) and "or a newer one" not in text
