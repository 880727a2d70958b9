"""The engine copies beneath a tmpfs without a word, so `swarm cp` must refuse. Real copies are in tests/lab."""

from argparse import Namespace
from unittest.mock import MagicMock

import pytest

from swarm_cli.project import cp
from swarm_cli.project.cp_mounts import check_source, check_target
from swarm_client.api.errors import ClientError

TASK = {
    "Spec": {
        "ContainerSpec": {
            "Mounts": [
                {"Type": "tmpfs", "Target": "/conf"},
                {"Type": "volume", "Target": "/conf/data"},
                {"Type": "content", "Target": "/www"},
                {"Type": "tmpfs", "Target": "/app/cache/"},
            ],
            "Configs": [{"File": {"Name": "/conf/c"}}],
            "Secrets": [{"File": {"Name": "key"}}],
        }
    }
}


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for folder in ("app/cache", "lean/app", "conf"):
        (tmp_path / folder).mkdir(parents=True)


@pytest.mark.parametrize(
    ("source", "path", "cause"),
    [
        ("f", "/conf/", "project.*deploy"),
        ("f", "conf/c", "project.*deploy"),
        ("key", "/run/secrets", "project.*deploy"),
        ("conf/", "/", "project.*deploy"),
        ("f", "//dev/shm/f", "/dev .*tmpfs"),
        ("-", "/app/x/../cache", "/app/cache .*tmpfs"),
        ("app", "/", "/app/cache .*tmpfs"),
        ("app/.", "/app", "/app/cache .*tmpfs"),
    ],
)
def test_a_target_that_the_task_would_not_see_is_refused(source, path, cause):
    with pytest.raises(ClientError, match=cause):
        check_target(TASK, source, path)


@pytest.mark.parametrize(("source", "path"), [("f", "/conf/data"), ("f", "/config"), ("f", "/"), ("lean/app", "/")])
def test_a_target_beside_them_passes(source, path):
    assert check_target(TASK, source, path) == []


def test_a_target_in_the_tasks_copy_of_a_folder_gets_a_warning():
    assert "--drop-writes" in check_target(TASK, "f", "/www/f")[0]


def test_a_source_in_memory_is_refused_and_one_around_it_gets_a_warning():
    for path in ("/app/cache", "/conf/written", "/proc/1/status"):
        with pytest.raises(ClientError, match="swarm exec"):
            check_source(TASK, path)
    assert "/app/cache" in check_source(TASK, "/app")[0]
    assert [check_source(TASK, path) for path in ("/conf", "/conf/c", "/conf/data/f", "/tmp")] == [[]] * 4


def test_a_copy_that_lacks_the_files_of_a_tmpfs_fails(monkeypatch):
    def copy(source):
        options = Namespace(source=source, target=".", index=None, yes=True, archive=False, follow_link=False)
        return cp.copy(MagicMock(), options, MagicMock())

    stack, run_docker = MagicMock(), MagicMock(return_value=0)
    stack.manager.uses_key, stack.services.return_value = False, [{}]
    stack.running_task.return_value = {"ID": "a", **TASK}
    monkeypatch.setattr(cp, "Stack", lambda _session: stack)
    monkeypatch.setattr(cp, "run_docker", run_docker)
    assert copy("web:/www") == 0
    with pytest.raises(ClientError, match="/app/cache"):
        copy("web:/app")
    assert run_docker.call_count == 2
