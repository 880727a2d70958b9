"""One commit gives one result, also in a checkout that is world-writable as GitLab's is."""

import io
import os
import subprocess
import tarfile
from types import SimpleNamespace

import pytest

from swarm_client.compose.nodes import Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.translation import translate_project

WEB = {"build": "app", "volumes": ["./conf:/conf", "./static:/static"], "labels": {"swarm.volumes.content": "/static"}}
COMMIT = """git init -q origin; cd origin
for it in app conf static; do
  mkdir -p $it/sub; echo x | tee $it/sub/a > $it/run; chmod +x $it/run; ln -s run $it/link
done
echo FROM scratch > app/Dockerfile; git add .; git -c user.name=a -c user.email=a@test commit -qm one"""


@pytest.fixture
def clone(tmp_path):
    def check_out(umask):
        subprocess.run(["git", "clone", "-q", "origin", str(umask)], cwd=tmp_path, umask=umask, check=True)
        return tmp_path / str(umask)

    subprocess.run(["sh", "-ec", COMMIT], cwd=tmp_path, check=True)
    return check_out


def list_modes(folder):
    """Return the modes in each archive, by its digest."""
    modes = {}
    for digest, build in translate_project(
        load_project(Request([{"services": {"web": WEB}}], str(folder), "s"), Findings())
    ).builds.items():
        build.context.pack(packed := io.BytesIO())
        with tarfile.open(fileobj=io.BytesIO(packed.getvalue())) as archive:
            modes[digest] = {entry.name: entry.mode for entry in archive}
    return modes


@pytest.mark.parametrize("umask", [0o022, 0o002])
def test_an_ordinary_checkout_has_the_digests_of_earlier_releases(clone, umask):
    assert sorted(list_modes(clone(umask))) == ["95f18c5c63e6afcc", "a69bdac38f7b2dfa", "db211917aa22f59b"]


def test_a_world_writable_checkout_sends_what_an_ordinary_one_does(clone):
    assert list_modes(clone(0)) == list_modes(clone(0o022))


def test_a_folder_that_the_user_has_opened_stays_open(clone):
    folder = clone(0o022)
    (folder / "app/sub").chmod(0o777)
    assert 0o777 in [modes.get("context/sub") for modes in list_modes(folder).values()]


def test_the_mode_that_macos_gives_to_links_is_no_change(clone, monkeypatch):
    def lstat_as_macos(path):
        status = lstat(path)
        fields = {name: getattr(status, name) for name in dir(status) if name.startswith("st_")}
        return SimpleNamespace(**fields | {"st_mode": status.st_mode & ~0o022})

    folder, lstat = clone(0o022), os.lstat
    on_linux = list_modes(folder)
    monkeypatch.setattr(os, "lstat", lstat_as_macos)
    assert list_modes(folder) == on_linux
