"""The merge of a project's files into a folder that a task may have changed in any way."""

import errno
import os
import shutil
import subprocess
from urllib.parse import urlencode

import pytest

from swarm_agent.model.specs import Mount, VolumeOptions
from swarm_agent.model.volume.merged_folders import FILES, ORDER
from swarm_agent.worker import content_writes
from swarm_agent.worker.merged_volume import MergedVolume
from swarm_agent.worker.trees import RECORD, Tree
from swarm_client.rules.folders import SCRATCH


class Folders:
    def __init__(self, top):
        self.project, self.volume, self.outside = (top / name for name in ("project", "volume", "outside"))
        for folder in (self.project, self.volume, self.outside):
            folder.mkdir()

    def edit(self, script):
        subprocess.run(["sh", "-ec", script], cwd=self.project, check=True)

    def task(self, script):
        subprocess.run(["sh", "-ec", script], cwd=self.volume, check=True)

    def bring(self, **choices):
        volume, source = MergedVolume(self.volume), Tree(self.project)
        labels = {FILES: "image", ORDER: urlencode({"after": volume.state().revision, **choices})}
        mount = Mount(type="volume", source="v", target="/v", volume_options=VolumeOptions(labels=labels))
        return volume.bring("web", mount, source, source.listing(), None)

    @property
    def are_equal(self):
        return Tree(self.volume).listing() == Tree(self.project).listing()


@pytest.fixture
def folders(tmp_path):
    found = Folders(tmp_path)
    found.edit("mkdir -p d/e; echo 1 > d/e/f; echo 1 > file; ln -s file link; echo 1 > $(printf 'n\\377%%41')")
    assert found.bring() == [] and found.are_equal
    return found


@pytest.mark.parametrize(
    "edit",
    [
        "rm -r d; echo 2 > d",
        "rm file; mkdir -p file/a; echo 2 > file/a/b",
        "rm link; echo 2 > link",
        "rm -r d; ln -s ../outside d",
        "rm link; mkdir link; echo 2 > link/a",
        "chmod 750 file; chmod 777 d",
        "rm -r d n*",
    ],
)
def test_any_edit_arrives_in_a_folder_that_no_task_has_touched(folders, edit):
    folders.edit(edit)
    assert folders.bring() == [] and folders.are_equal and not any(folders.outside.iterdir())


@pytest.mark.parametrize(
    ("task", "edit", "conflict"),
    [
        ("echo mine > d/upload", "rm -r d; echo 2 > d", "d"),
        ("echo mine > d/e/upload", "rm -r d; ln -s file d", "d"),
        ("rm -r d; ln -s ../outside d", "echo 2 > d/new", "d/new"),
        ("rm file; ln -s ../outside/file file", "echo 2 > file", "file"),
        ("rm file; mkdir file; echo mine > file/a", "echo 2 > file", "file"),
        ("rm file; mkfifo file", "echo 2 > file", "file"),
        ("echo mine > file", "rm file", "file"),
        ("echo mine > new", "echo 2 > new", "new"),
    ],
)
def test_a_conflict_changes_nothing_until_the_project_may_win(folders, task, edit, conflict):
    folders.task(task)
    folders.edit(edit)
    before = Tree(folders.volume).entry(conflict)
    assert folders.bring() == folders.bring() == [conflict] and Tree(folders.volume).entry(conflict) == before
    assert folders.bring(project=conflict) == [] and not any(folders.outside.iterdir())
    assert Tree(folders.volume).entry(conflict) == Tree(folders.project).entry(conflict)


def test_a_removed_folder_stays_for_the_tasks_files_and_a_mount_point_is_no_conflict(folders):
    folders.task("echo mine > d/upload; touch conf")
    folders.edit("rm -r d; echo 2 > conf")
    assert folders.bring() == [] and os.listdir(folders.volume / "d") == ["upload"]
    assert (folders.volume / "conf").read_text() == "2\n"


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_a_file_keeps_its_owner_and_mode_and_a_new_one_gets_its_folders_owner(folders):
    folders.task("chown 7:8 file; chmod 600 file; chown 5:6 d")
    folders.edit("echo 2 > file; mkdir d/new; echo 2 > d/new/a")
    assert folders.bring() == []
    file, new = (folders.volume / "file").stat(), (folders.volume / "d/new/a").stat()
    assert (file.st_uid, file.st_gid, file.st_mode & 0o777, new.st_uid, new.st_gid) == (7, 8, 0o600, 5, 6)


def test_half_a_merge_is_not_taken_for_the_tasks_work(folders, monkeypatch):
    earlier = shutil.copytree(folders.project, folders.project.with_name("earlier"), symlinks=True)
    folders.edit("echo 2 > d/e/f; echo 2 > file")
    copy = Tree.copy

    def until_the_disk_is_full(tree, path, source):
        if path == "file":
            raise OSError(errno.ENOSPC, "No space left on device")
        copy(tree, path, source)

    with monkeypatch.context() as patched, pytest.raises(OSError, match="No space"):  # noqa: PT012
        patched.setattr(Tree, "copy", until_the_disk_is_full)
        folders.bring()
    folders.project = earlier
    assert folders.bring() == [] and folders.are_equal


@pytest.mark.parametrize("record", ["", "{", '{"revision": "r", "base": {"../outside/a": "644:f%s"}}' % ("0" * 32)])
def test_a_damaged_record_loses_nothing(folders, record):
    (folders.volume / RECORD).write_text(record)
    (folders.outside / "a").write_text("x")
    folders.task("echo mine > file")
    assert folders.bring(project="link") == ["file"] and (folders.outside / "a").exists()


def test_writes_to_content_count_with_any_time_but_a_new_owner_does_not(folders):
    content_writes.note(folders.volume, folders.volume)
    folders.task("chmod -R g+w .; mkdir tmp __pycache__; echo x | tee old tmp/a __pycache__/b; touch -d 2001-01-01 old")
    folders.task("ln -s old new; : > file; touch empty")
    found = content_writes.written(folders.volume, "/www", {SCRATCH: "/www/tmp"})
    assert list(found) == ["/www/file", "/www/new", "/www/old"]


def test_a_folder_in_conflict_shows_the_tasks_files_and_stays_for_one_that_is_kept(folders):
    folders.task("echo mine > d/upload")
    folders.edit("rm -r d; ln -s file d")
    assert MergedVolume(folders.volume).preview(Tree(folders.project).listing()).conflicts == ["d", "d/upload"]
    folders.bring(project="d", task="d/upload")
    assert (folders.volume / "d/upload").exists()


@pytest.mark.parametrize(
    ("edit", "removed"),
    [("rm -r d; ln -s file d", ["d/e/f"]), ("rm -r d; echo 2 > d", ["d/e/f"]), ("rm file; mkdir file", ["file"])],
)
def test_a_preview_names_the_files_that_a_change_of_type_deletes(folders, edit, removed):
    folders.edit(edit)
    assert MergedVolume(folders.volume).preview(Tree(folders.project).listing()).removed == removed
