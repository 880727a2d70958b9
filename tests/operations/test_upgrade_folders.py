"""The last release deploys a project with a data folder, writable content, a history and backups in `cluster`.

Its cluster has encryption, stored variables, access keys, kept logs and an off-site copy. This checkout upgrades the
hosts while clients write. The tests share one cluster and run in order.
"""

import json
import re

import pytest

from tests.releases.starts import LAST
from tests.support import s3, stand_ins
from tests.support.labkit import ROOT, run
from tests.support.released_notes import OLD_CLIENT, installed, upgrade_under_load
from tests.support.upgrading import containers
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(installed=False), pytest.mark.story, pytest.mark.timeout(1800)]

FILES = """\
services:
  files:
    image: alpine
    command: sleep 1d
    init: true
    volumes: [./data:/data, ./www:/www, ./conf:/conf:ro]
    deploy:
      update_config: {monitor: 1s}
      labels:
        swarm.backup.repository: cluster
        swarm.backup.password: backup_password
        swarm.volumes.content: /www
"""
OFFSITE_FILES = "--keys-file ../s3.keys --password-file ../cluster.key"


def edit(project, version):
    """Change the code, the writable content and the read-only content."""
    project.type(f"""sed -i 's/^TITLE = .*/TITLE = "{version}"/' app/web.py""")
    project.write("www/page", version)
    project.write("conf/setting", version)


def read(notes, *paths):
    [text] = notes.project.inside("files", f"for path in {' '.join(paths)}; do cat $path; echo; done")
    return text.split()


def versions(notes):
    return [notes.page()[0], *read(notes, "/www/page", "/conf/setting")]


def offsite_copies(notes):
    return {copy["Volume"]: copy for copy in json.loads(notes.project.type("swarm offsite status --json"))["Copies"]}


@pytest.fixture(scope="module")
def bucket(lab):
    return f"s3:{s3.start_beside(lab.home)}/backups"


@pytest.fixture(scope="module")
def notes(lab, bucket, tmp_path_factory):
    """Three deployments of the release. Each volume has a backup, and has changed since.

    Only the release writes the off-site copy `released`. The copy `current` stays in use through the upgrade.
    """
    notes = installed(lab, LAST, tmp_path_factory)
    project = notes.project
    project.write("compose.override.yaml", FILES)
    notes.type_with_the_release("swarm env import .env; rm .env")
    for role in ("view", "deploy"):
        project.type(f"ssh-keygen -q -N '' -t ed25519 -f ../{role}")
        notes.type_with_the_release(f"swarm access add {role} --key ../{role}.pub --role {role} --stack notes")
    for version in ("first", "second", "third"):
        edit(project, version)
        notes.deploy_with_the_release()
        project.inside("files", f"echo logged-{version} > /proc/1/fd/1")
    assert notes.write("from the release")
    project.inside("files", "echo early > /data/file")
    for volume in ("notes_data", "notes.data"):
        project.manager.exec(f"swarmctl volume backup {volume}", timeout=300)
    project.write("../s3.keys", s3.KEYS)
    for path in ("released", "current"):
        notes.type_with_the_release(f"swarm offsite set {bucket}/{path} {OFFSITE_FILES}")
    project.inside("files", "echo late > /data/file; echo kept > /www/upload")
    return notes


def test_the_upgrade_keeps_each_container_certificate_and_write(lab, notes):
    assert len(containers(lab)) == 4
    upgrade_under_load(lab, notes)


def test_the_hosts_still_encrypt(notes):
    report = json.loads(notes.project.type("swarm encryption --json"))
    assert [node["Stage"] for node in report["Nodes"]] == ["on"] * 3 and not report["Problems"]


def test_the_access_keys_keep_their_roles(notes):
    assert "web" in notes.type_with_key("view", "swarm ps --services").split()
    assert notes.type_with_key("deploy", "swarm exec db cat /run/secrets/db_password") == "one"
    assert "role view" in notes.type_with_key("view", "swarm exec db cat /run/secrets/db_password", code=1)


def test_either_command_finds_the_logs_of_tasks_that_ended_under_the_release(notes):
    for type_ in (notes.project.type, notes.type_with_the_release):
        found = type_("swarm logs --since 1d --grep logged- files")
        assert re.findall(r"logged-(\w+)", found) == ["first", "second", "third"]


def test_the_next_deployment_replaces_no_container(lab, notes):
    before = containers(lab)
    notes.project.deploy()
    assert containers(lab) == before
    rows = notes.project.type("swarm history").splitlines()[1:4]
    assert [row.split()[0] for row in rows if "succeeded" in row] == ["1", "2", "3"]


def test_a_file_that_a_task_wrote_under_the_release_is_not_dropped_unasked(lab, notes):
    project, before = notes.project, containers(lab)
    eventually(lambda: "/www" in project.type("swarm status || true"), 90)
    assert "--allow writes:" in project.type("swarm rollback 2 --yes", code=1)
    edit(project, "fourth")
    assert "swarm.volumes.merged" in project.deploy(code=1)
    assert (containers(lab), read(notes, "/www/upload")) == (before, ["kept"])


def test_a_rollback_brings_the_code_and_content_of_the_release(notes):
    records = notes.records()
    notes.project.type("swarm rollback 2 --yes --drop-writes")
    assert (versions(notes), notes.records(), read(notes, "/data/file")) == (["second"] * 3, records, ["late"])


def test_a_changed_project_keeps_the_data_and_takes_over_what_a_task_wrote(notes):
    project, records = notes.project, notes.records()
    project.inside("files", "echo kept > /www/upload")
    project.write("compose.override.yaml", FILES.replace("swarm.volumes.content", "swarm.volumes.merged"))
    project.deploy()
    assert (versions(notes), notes.records()) == (["fourth"] * 3, records)
    assert read(notes, "/data/file", "/www/upload") == ["late", "kept"]


def test_a_rollback_to_the_release_keeps_the_folder_that_has_become_a_volume(notes):
    records = notes.records()
    notes.project.type("swarm rollback 3 --yes")
    assert (notes.page()[0], notes.records()) == ("third", records)
    assert read(notes, "/conf/setting", "/data/file", "/www/upload") == ["third", "late", "kept"]


def test_the_backups_of_the_release_are_proved_and_restored(notes):
    assert "healthy" in notes.project.type("swarm volume verify notes_data")
    notes.project.type("swarm volume restore notes_data --yes")
    eventually(lambda: notes.records() == ["from the release"], 120)
    notes.project.type("swarm volume restore notes.data --yes")
    eventually(lambda: read(notes, "/data/file") == ["early"], 120)


def test_the_command_of_the_release_is_refused_before_any_change(lab, notes):
    def take_stock():
        return containers(lab), notes.project.type(
            "swarm history; swarm docker config ls -q; swarm docker secret ls -q"
        )

    edit(notes.project, "fifth")
    before = take_stock()
    for verb in ("deploy", "rollback --yes", "restart", "stop", "scale web=1", "down"):
        assert OLD_CLIENT in notes.type_with_the_release(f"swarm {verb}", code=1)
    assert take_stock() == before
    notes.project.deploy()
    assert (versions(notes), notes.records()) == (["fifth"] * 3, ["from the release"])
    notes.project.type("swarm rollback --yes")
    assert notes.page()[0] == "third"


def test_the_offsite_copy_of_the_release_gets_new_backups(notes):
    assert notes.write("after the upgrade")
    before = offsite_copies(notes)
    notes.project.type("swarm volume backup notes_data; swarm offsite sync")
    after = offsite_copies(notes)
    for name in ("_state", "notes_data"):
        assert after[name]["State"] == "ok" and after[name]["Last"]["Time"] > before[name]["Last"]["Time"]


def test_an_empty_server_is_restored_from_the_copy_that_the_release_wrote(lab, notes, bucket):
    project, server = notes.project, notes.project.manager
    certificate = notes.certificate(server)
    for host in lab:
        host.kill()
    run([str(ROOT / "tests" / "lab" / "lab"), "renew", server.name], timeout=600)
    project.type(f"unset DOCKER_HOST; swarm restore {bucket}/released root@{server.address} {OFFSITE_FILES} --yes")
    lab.images("alpine", on=[server.name])
    stand_ins.load(lab.home, server.name)
    project.write("compose.override.yaml", FILES)
    project.deploy()
    eventually(lambda: notes.records() == ["from the release"], 120)
    assert (read(notes, "/data/file"), notes.certificate(server)) == (["early"], certificate)
    assert notes.type_with_key("deploy", "swarm exec db cat /run/secrets/db_password") == "one"
