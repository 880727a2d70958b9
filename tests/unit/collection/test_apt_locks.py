"""The installation waits for apt's list lock, and names a failed update. Real apt, with folders of the test's own."""

from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
import sys

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils import data_tools, packages
from ansible_collections.swarm.cluster.plugins.modules import swarm_engine

STANZA = "Package: engine-for-tests\nVersion: 1.2\nArchitecture: all\nFilename: ./engine.deb\nSize: 1\n"


class Failed(Exception):
    pass


class Module:
    """What `Packages` needs of an AnsibleModule."""

    check_mode = False

    def __init__(self, config):
        self.params = {"version": None, "packages": ["engine-for-tests"]}
        self.config = config
        self.after_command = lambda: None

    def get_bin_path(self, name):
        return shutil.which(name) if name == "apt-get" else name

    def run_command(self, command, environ_update):
        environment = {**os.environ, **environ_update, "APT_CONFIG": str(self.config)}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        self.after_command()
        return done.returncode, done.stdout, done.stderr

    def fail_json(self, msg):
        raise Failed(msg)


@pytest.fixture
def module(tmp_path, monkeypatch):
    for folder in ("state/lists/partial", "cache", "etc/apt.conf.d", "repository"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "status").touch()
    (tmp_path / "repository/Packages").write_text(STANZA)
    (tmp_path / "etc/sources.list").write_text(f"deb [trusted=yes] copy:{tmp_path}/repository ./\n")
    folders = {"State": "state", "State::status": "status", "Cache": "cache", "Etc": "etc"}
    lines = [f'Dir::{key} "{tmp_path / name}";' for key, name in folders.items()]
    (tmp_path / "apt.conf").write_text("\n".join([*lines, 'APT::Sandbox::User "root";', ""]))
    monkeypatch.setattr(packages, "LOCK_PAUSE", 0)
    return Module(tmp_path / "apt.conf")


@pytest.fixture
def lock(module, tmp_path):
    with (tmp_path / "state/lists/lock").open("w") as file:
        fcntl.lockf(file, fcntl.LOCK_EX)
        yield file


def plan(module):
    return swarm_engine.lacking(module, packages.Packages(module), None)


def test_the_update_waits_for_the_lock(module, lock):
    remaining = [None] * 5
    module.after_command = lambda: remaining.pop() if remaining else lock.close()
    assert plan(module) == {"engine-for-tests": "1.2"}


def test_a_lock_that_stays_is_named(module, lock, monkeypatch):
    monkeypatch.setattr(packages, "LOCK_SECONDS", 0)
    with pytest.raises(Failed, match=r"(?s)cloud-init.*lists/lock"):
        plan(module)


def test_a_missing_package_comes_with_the_error_of_the_update(module, tmp_path):
    shutil.rmtree(tmp_path / "repository")
    with pytest.raises(Failed, match=r"(?s)package engine-for-tests.*apt-get update.*repository"):
        plan(module)


@pytest.fixture
def bare(module, monkeypatch):
    """A host without rsync and restic. Its repository lists the package of rsync, but lacks its file."""
    monkeypatch.setitem(data_tools.TOOLS["rsync"].packages, "apt", "engine-for-tests")
    module.get_bin_path = lambda name: None if name in ("rsync", "restic") else name
    module.warnings = []
    module.warn = module.warnings.append
    return module


def test_tools_that_the_host_cannot_get_only_warn(bare):
    assert data_tools.ensure(bare, ["rsync", "restic", "ssh"]) == []
    rsync, restic = bare.warnings
    assert "cannot move" in rsync and "apt-get install" in rsync and "swarm_agent_tools" in rsync
    assert "backed up" in restic and "cannot find" in restic and "package restic" in restic


@pytest.mark.parametrize("broken", ["", "restic"])
def test_tools_share_one_installation_unless_it_fails(bare, monkeypatch, broken):
    installations = []

    def install(_packages, versions, optional):
        installations.append(sorted(versions))
        return "no such file" if broken in versions else ""

    monkeypatch.setattr(packages.Packages, "candidate", lambda _self, _name: "1.2")
    monkeypatch.setattr(packages.Packages, "install", install)
    actions = data_tools.ensure(bare, ["rsync", "restic"])
    assert actions == [f"installed the program {name}" for name in ("rsync", "restic") if name != broken]
    assert installations[0] == ["engine-for-tests", "restic"] and len(installations) == (3 if broken else 1)
    assert [it.split()[0] for it in bare.warnings] == broken.split()


def test_a_lock_that_stays_does_not_fail_the_tools(bare, lock, monkeypatch):
    monkeypatch.setattr(packages, "LOCK_SECONDS", 0)
    assert data_tools.ensure(bare, ["rsync"]) == []
    assert "Could not get lock" in bare.warnings[0]


def test_check_mode_announces_only_tools_that_the_index_has(bare):
    packages.Packages(bare).refresh()
    bare.check_mode = True
    assert data_tools.ensure(bare, ["rsync", "restic"]) == ["installed the program rsync"]


def test_one_run_updates_the_index_once(module):
    packages.Packages(module).refresh()
    module.after_command = lambda: pytest.fail("a command ran")
    packages.Packages(module).refresh()


def test_a_host_with_all_tools_asks_no_package_manager(module):
    module.run_command = lambda command, **_: (0, "", "") if command[0] == "docker" else pytest.fail(str(command))
    assert data_tools.ensure(module, list(data_tools.TOOLS)) == []


@pytest.fixture
def without_buildx(bare, monkeypatch):
    bare.get_bin_path = lambda name: "false" if name == "docker" else name
    monkeypatch.setattr(packages.Packages, "installed", lambda _self, _name: "")
    return bare


@pytest.mark.parametrize(
    ("cli", "offered", "installs"),
    [
        ("docker-cli", "docker-buildx", True),
        ("docker-ce-cli", "docker-buildx-plugin", True),
        ("docker-ce-cli", "docker-buildx", False),
    ],
)
def test_buildx_comes_from_the_source_of_the_cli(without_buildx, tmp_path, monkeypatch, cli, offered, installs):
    monkeypatch.setattr(packages.Packages, "owner", lambda _self, _path: cli)
    (tmp_path / "repository/Packages").write_text(STANZA.replace("engine-for-tests", offered))
    packages.Packages(without_buildx).refresh()
    without_buildx.check_mode = True
    assert bool(data_tools.ensure(without_buildx, ["buildx"])) is installs
    assert bool(without_buildx.warnings) is not installs


def test_the_cli_of_debian_12_needs_no_buildx(module):
    answers = {"buildx": (1, "", ""), "--version": (0, "Docker version 20.10.24+dfsg1, build 297e128", "")}
    module.run_command = lambda command, **_: answers[command[1]]
    assert data_tools.ensure(module, ["buildx"]) == []


def test_a_tool_never_brings_another_engine(without_buildx, tmp_path):
    engine, plugin = (STANZA.replace("engine-for-tests", name) for name in ("docker.io", "docker-buildx"))
    (tmp_path / "status").write_text(engine.replace("1.2", "1.1") + "Status: install ok installed\n")
    (tmp_path / "repository/Packages").write_text(f"{engine}\n{plugin}Depends: docker.io (>= 1.2)\n")
    assert data_tools.ensure(without_buildx, ["buildx"]) == []
    assert "another version of docker.io" in without_buildx.warnings[0]


def test_preflight_notices_a_lock_of_another_program(tmp_path, monkeypatch):
    path = tmp_path / "lock-frontend"
    monkeypatch.setattr(packages, "LOCK_FILES", [str(path)])
    assert packages.lock_warning() == ""
    hold = f"import fcntl; file = open('{path}', 'w'); fcntl.lockf(file, fcntl.LOCK_EX); print(flush=True); input()"
    with subprocess.Popen([sys.executable, "-c", hold], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        holder.stdout.readline()
        warnings = packages.lock_warning()
        assert "lock" in warnings and "apt" in warnings
        holder.communicate(b"\n")
    assert packages.lock_warning() == ""


@pytest.mark.parametrize("lists", ["state/lists", "missing"])
def test_check_mode_finds_a_new_version_and_leaves_the_hosts_lists(module, tmp_path, monkeypatch, lists):
    monkeypatch.setattr(packages, "APT_LISTS", str(tmp_path / lists))
    module.check_mode, module.tmpdir = True, str(tmp_path / "private")
    assert plan(module) == {"engine-for-tests": "1.2"}
    assert [path.name for path in (tmp_path / "state/lists").iterdir()] == ["partial"]
