"""A host decides from a repository's list alone what it deletes early, what it copies, and when it stops writing."""

from swarm_agent.backups.offsite import WRITER, missing, taken_over_at
from swarm_agent.backups.retention import choose_expired_early
from swarm_agent.model.backup.backup_messages import Access, OffsiteOrder, Part
from swarm_agent.model.backup.backups import BackupPlan, Job, Snapshot

ACCESS = Access("/backups/db", b"password")
KEEP_ONE = Part(
    volume_id="db", name="db", series="db", job=Job(expire_now=True), plan=BackupPlan(keep={"last": 1}), access=ACCESS
)


def make_backup(day, *, generation=1, series="db", id_=""):
    time = f"2030-01-{day:02}T00:00:00Z"
    return Snapshot(id=id_ or f"id{day}", time=time, series=series, generation=generation, job=f"job{day}", number=day)


def test_an_early_expiry_keeps_the_newest_backup_and_those_of_other_data():
    foreign, old, newest = make_backup(1, series="other"), make_backup(2), make_backup(3)
    assert choose_expired_early([(KEEP_ONE, [newest, old, foreign])]) == [[old]]
    assert choose_expired_early([]) == []


def test_a_late_backup_of_a_lost_host_does_not_displace_the_present_data():
    old, present, late = make_backup(1), make_backup(2, generation=2), make_backup(3)
    assert choose_expired_early([(KEEP_ONE, [late, present, old])]) == [[old]]


def test_a_backup_is_off_the_site_although_its_copy_has_another_id():
    local = [make_backup(1), make_backup(2), make_backup(3)]
    assert missing(local, [make_backup(2, id_="copy")]) == [local[2], local[0]]


def test_only_an_unknown_writer_after_the_claim_has_taken_the_repository_over():
    order = OffsiteOrder(access=ACCESS, writers=["original", "restored"], claimed_at=make_backup(2).time)
    found = {make_backup(1): {WRITER: "stranger"}, make_backup(3): {WRITER: "restored"}, make_backup(4): {}}
    assert taken_over_at(found, order) == ""
    assert taken_over_at(found | {make_backup(5): {WRITER: "stranger"}}, order) == make_backup(5).time
