"""The module swarm_agent replaces and deletes only what it has created."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils import contexts, own_files
from ansible_collections.swarm.cluster.plugins.module_utils.agenthome import Home

from swarm_agent.identity.state import StateFolder
from tests.unit.node.test_released_data import LEVELS, Release

from .conftest import run_module


def create(folder: Path, *names: str) -> None:
    for name in names:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(name)


def test_a_shared_home_loses_only_the_agents_entries(tmp_path: Path) -> None:
    create(tmp_path, "workspace/job", "swarm-agent-notes/todo", "swarm-agent-1/pyvenv.cfg", "swarm-agent-2/pyvenv.cfg")
    (tmp_path / "current").symlink_to("swarm-agent-2")
    home = Home(None, str(tmp_path))
    home.prune(0)
    assert (tmp_path / "swarm-agent-notes").exists() and not (tmp_path / "swarm-agent-1").exists()
    gone = own_files.plan_removal(home.path, home.list_own_entries())
    assert gone == [f"{tmp_path}/current", f"{tmp_path}/swarm-agent-2"]


def test_common_names_are_the_agents_only_beside_its_membership(tmp_path: Path) -> None:
    create(tmp_path, "images/logo.png", "notes", "swarm-reserve/0")
    assert own_files.list_state_entries(str(tmp_path)) == ["swarm-reserve"]
    create(tmp_path, "state.json", "certificates/node.key")
    assert own_files.list_state_entries(str(tmp_path)) == ["certificates", "images", "state.json", "swarm-reserve"]


def test_the_module_knows_each_entry_of_the_state_folder(tmp_path: Path) -> None:
    names = {path.name for path in vars(StateFolder(tmp_path)).values() if path != tmp_path}
    assert names <= {*own_files.STATE_FOLDERS, *own_files.STATE_FILES}


@pytest.mark.parametrize("role", ["manager", "worker"])
@pytest.mark.parametrize("release", LEVELS)
def test_the_state_folder_of_each_release_is_removed_whole(tmp_path: Path, release: str, role: str) -> None:
    folder = str(Release(release, tmp_path).unpacked(role))
    assert own_files.plan_removal(folder, own_files.list_state_entries(folder)) == [folder]


def test_another_swarmctl_returns_after_the_uninstall(tmp_path: Path) -> None:
    create(tmp_path, "swarmctl")
    warnings: list[str] = []
    home = Home(SimpleNamespace(warn=warnings.append), str(tmp_path), bin_path=str(tmp_path))
    assert home.commands() == []
    home.activate("swarm-agent-1")
    home.activate("swarm-agent-2")
    for path in home.commands():
        Path(path).unlink()
    home.put_commands_back()
    assert (tmp_path / "swarmctl").read_text() == "swarmctl" and len(warnings) == 1


@pytest.fixture
def own_context(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> contexts.Context:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("SUDO_USER", raising=False)
    context = contexts.Context("swarm", str(tmp_path / ".docker"))
    context.write(context.wanted("ssh://old-manager", ""))
    return context


@pytest.mark.parametrize("present", [True, False])
def test_the_users_own_context_stays(own_context: contexts.Context, present: bool) -> None:
    assert contexts.ensure("swarm", present, check=False) == [] and "old-manager" in str(own_context.read())


def test_an_installation_names_all_that_is_in_its_way(
    tmp_path: Path, own_context: contexts.Context, monkeypatch: pytest.MonkeyPatch
) -> None:
    create(tmp_path, "current/index.html", "images/logo.png")
    (tmp_path / "systemctl").symlink_to("/bin/false")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    settings = {"state_dir": str(tmp_path), "socket": f"{tmp_path}/agent.sock"}
    places = {"home": str(tmp_path), "config": f"{tmp_path}/agent.toml", "settings": settings, "context": "swarm"}
    told = run_module("swarm_agent", {"archive": "swarm-agent-1.tar.gz", "unit": "[Unit]", **places}, True)
    assert told["refused"] and all(name in told["msg"] for name in ("/current", "images", "context swarm"))
