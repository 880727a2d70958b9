"""The last release deploys a project with a data folder, writable content, a history and backups in `cluster`.

This checkout upgrades the hosts while clients write. The tests share one cluster and run in order.
"""

import pytest

from tests.releases.starts import LAST
from tests.support.released_notes import installed, upgrade_under_load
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


@pytest.fixture(scope="module")
def notes(lab, tmp_path_factory):
    """Three deployments of the release. Each volume has a backup, and has changed since."""
    notes = installed(lab, LAST, tmp_path_factory)
    project = notes.project
    project.write("compose.override.yaml", FILES)
    for version in ("first", "second", "third"):
        edit(project, version)
        notes.deploy_with_the_release()
    assert notes.write("from the release")
    project.inside("files", "echo early > /data/file")
    for volume in ("notes_data", "notes.data"):
        project.manager.exec(f"swarmctl volume backup {volume}", timeout=300)
    project.inside("files", "echo late > /data/file; echo kept > /www/upload")
    return notes


def test_the_upgrade_keeps_each_container_certificate_and_write(lab, notes):
    assert len(containers(lab)) == 4
    upgrade_under_load(lab, notes)


def test_the_next_deployment_replaces_no_container(lab, notes):
    before = containers(lab)
    notes.project.deploy()
    assert containers(lab) == before
    rows = notes.project.type("swarm history").splitlines()[1:4]
    assert [row.split()[0] for row in rows if "succeeded" in row] == ["1", "2", "3"]


def test_a_file_that_a_task_wrote_under_the_release_is_not_dropped_unasked(lab, notes):
    project, before = notes.project, containers(lab)
    eventually(lambda: "/www" in project.type("swarm status || true"), 90)
    assert "--drop-writes" in project.type("swarm rollback --yes", code=1)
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
    notes.project.type("swarm rollback 1 --yes")
    assert (notes.page()[0], notes.records()) == ("first", records)
    assert read(notes, "/conf/setting", "/data/file", "/www/upload") == ["first", "late", "kept"]


def test_the_backups_of_the_release_are_proved_and_restored(notes):
    assert "healthy" in notes.project.type("swarm volume verify notes_data")
    notes.project.type("swarm volume restore notes_data --yes")
    eventually(lambda: notes.records() == ["from the release"], 120)
    notes.project.type("swarm volume restore notes.data --yes")
    eventually(lambda: read(notes, "/data/file") == ["early"], 120)
