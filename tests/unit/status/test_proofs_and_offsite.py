"""Proofs and the off-site copy in the page's rows, the problems, the notifications and the metrics."""

from __future__ import annotations

from msgspec.structs import replace

from swarm_agent.model.times import SECOND
from swarm_agent.status.notifications.alerts import AlertWatch
from swarm_agent.status.schema import OffsiteRow, ProofRow
from tests.unit.status import kit
from tests.unit.status.kit import DAY, HOUR, NOW
from tests.unit.status.test_volumes_and_routes import problems, world  # noqa: F401

# ruff: noqa: F811

ROWS = '{volume="rows"}'


async def test_a_volume_without_proof_and_copy_claims_neither(world):
    [row] = world.tracker.state(NOW).volumes.values()
    assert (row.proof, row.offsite) == (ProofRow(), OffsiteRow(reason="the cluster has no off-site copy"))
    assert [name for name in world.metrics() if "proof" in name or "offsite" in name] == []


async def test_a_failed_proof_is_notified_beside_a_failed_backup_and_keeps_the_last_success(world):
    backups = kit.backups("rows", 0)
    await world.put(kit.proofs(backups, DAY))
    good = world.look().volumes["rows-id"].proof
    assert (good.state, good.verdict, good.seconds) == ("ok", "healthy", 42.5)

    await world.put(kit.proofs(backups, DAY, "the service exited with code 1"))
    delta = world.look()
    assert (delta.summary.text, problems(delta)) == ("1 backup needs attention", [("proof", "rows", "warning")])
    assert delta.volumes["rows-id"].proof == replace(good, state="failed")
    assert "exited with code 1" in (reason := delta.summary.problems[0].reason) and "volume verify rows" in reason
    assert "private rows" not in repr(delta)
    found = world.metrics()
    assert (found[f"swarm_volume_proof_failed{ROWS}"], found[f"swarm_volume_proof_restore_seconds{ROWS}"]) == (1, 42.5)
    proven_at = found['swarm_volume_proof_last_success_timestamp_seconds{volume="rows",verdict="healthy"}']
    assert proven_at == (NOW - DAY) // SECOND

    await world.put(kit.backups("rows", 0, "the disk is full"))
    watch = AlertWatch()
    watch.see(world.look().summary.problems, (), 0, 0)
    assert set(watch.advance({}, "now", str)) == {"backup/rows-id", "proof/rows-id"}


async def test_time_alone_makes_a_proof_overdue(world):
    backups = kit.backups("rows", 0)
    labels = {"repository": "cluster", "password": "password"}
    labels = {"swarm.volumes": "managed"} | {f"swarm.backup.{key}": text for key, text in labels.items()}
    backups = replace(backups, plan=replace(backups.plan, schedule=""), last=replace(backups.last, hostname="host2"))
    await world.put(*kit.running("db", "n2", labels, "rows"), backups, kit.proofs(backups, 0))
    assert world.look().volumes["rows-id"].state == "ok"
    [problem] = world.look(NOW + 10 * DAY).summary.problems
    assert "overdue" in problem.text and problem.reason.endswith("swarm volume verify rows")
    assert world.metrics(NOW + 10 * DAY)[f"swarm_volume_proof_overdue{ROWS}"] == 1


async def test_the_off_site_copy_has_the_age_of_its_own_newest_backup(world):
    await world.put(*kit.off_site(kit.backups("rows", 0), 5 * HOUR, "the bucket is full"))
    row = world.look().volumes["rows-id"]
    assert (row.offsite.state, row.offsite.last) == ("failed", kit.backups("rows", 5 * HOUR).last.time)
    assert "the off-site copy: the bucket is full" in row.notes
    found = world.metrics()
    assert found[f"swarm_volume_offsite_backup_timestamp_seconds{ROWS}"] == (NOW - 5 * HOUR) // SECOND
    assert found[f"swarm_volume_offsite_problem{ROWS}"] == 1
