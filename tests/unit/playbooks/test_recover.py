"""recover.yml acts on the right host, in the right order, and not at all after a refusal."""

from __future__ import annotations

import re

from msgspec.structs import replace

from tests.unit.collection.test_quorum_plan import PINNED, host, manager
from tests.unit.playbooks.conftest import Fleet

RECOVER = "playbooks/recover.yml"


def changes(fleet: Fleet) -> list[tuple[str, str]]:
    calls = fleet.calls("swarm_quorum")
    return sorted((call["host"], call["arguments"]["state"]) for call in calls if "state" in call["arguments"])


def test_the_newest_survivor_acts_although_the_first_host_is_dead(fleet: Fleet) -> None:
    fleet.add("h3", member=True, dead=True)
    fleet.add("h1", member=True, report=manager(1, address="h1:2377"))
    fleet.add(
        "h2", member=True, report=manager(2, address="h2:2377", index=51, volumes=[replace(PINNED, node_id="n4")])
    )
    done = fleet.play(RECOVER)
    assert done.code == 0 and re.search(r"Remove h3 [^.]*inventory", done.text), done.text
    assert changes(fleet) == [("h1", "following"), ("h2", "finished"), ("h2", "following"), ("h2", "restored")]
    assert fleet.calls("swarm_recovery")[-1]["arguments"]["nodes"] == ["n3", "n5", "n6"]
    assert "swarm_node=h4" in done.text


def test_a_quorum_or_a_limit_stops_it(fleet: Fleet) -> None:
    fleet.add("h1", member=True, report=manager(1, address="h1:2377"))
    fleet.add("h2", member=True, report=manager(2, has_leader=True))
    done, limited = fleet.play(RECOVER), fleet.play(RECOVER, "--limit", "h1")
    assert done.code != 0 and "the cluster has a quorum" in done.text, done.text
    assert limited.code != 0 and "without --limit" in limited.text, limited.text
    assert not changes(fleet)


def test_a_host_that_answers_with_an_error_does_not_count_as_lost(fleet: Fleet) -> None:
    fleet.add("h1", member=True, report=manager(1, address="h1:2377"))
    fleet.add("h2", member=True, failing=["swarm_quorum"])
    done = fleet.play(RECOVER)
    assert done.code != 0 and re.search(r"h2 answers[^.]* no report", done.text) and not changes(fleet), done.text


def test_check_mode_plans_with_the_workers_state_backup_and_leaves_no_file(fleet: Fleet) -> None:
    run, program, key = fleet.folder / "run", fleet.folder / "current" / "bin" / "swarmctl", fleet.folder / "key"
    run.mkdir()
    key.write_text("the password\n")
    program.parent.mkdir(parents=True)
    program.write_text(f"#!/bin/sh\n[ $2 = pack ] && echo packed >$3 && echo $3 || cp h6 {run}/restored.snapshot\n")
    program.chmod(0o755)
    own = {"swarm_agent_home": str(fleet.folder), "swarm_snapshot_folder": str(run)}
    fleet.add("h1", member=True, dead=True)
    reports = {"report": host(6, address="h6:2377"), "backup": manager(6, from_backup=True)}
    fleet.add("h6", "workers", member=True, inventory=own, **reports)
    done = fleet.play(RECOVER, "--check", "-e", f"swarm_backup_repository=cluster swarm_backup_key_file={key}")
    assert done.code == 0 and re.search(r"h6 [^.]*only manager[^.]* state backup", done.text), done.text
    [restored] = (it["arguments"] for it in fleet.calls("swarm_quorum") if it["arguments"].get("state") == "restored")
    assert restored["password"] == "the password"
    assert not fleet.calls("swarm_recovery") and not list(run.iterdir())
