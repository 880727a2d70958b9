"""Which users can run `docker --context swarm`."""

from __future__ import annotations

import os
import pwd
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils import contexts

from tests.unit.playbooks.conftest import Fleet


@pytest.fixture
def homes(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Home directories of root and of the user `nobody`, who connected and used sudo."""
    folder = Path(tempfile.mkdtemp())
    folder.chmod(0o755)
    nobody = pwd.getpwnam("nobody")
    for name, owner in (("root", 0), ("nobody", nobody.pw_uid)):
        (folder / name).mkdir(mode=0o700)
        os.chown(folder / name, owner, -1)
    known = {
        "root": pwd.getpwnam("root"),
        "nobody": pwd.struct_passwd((*nobody[:5], str(folder / "nobody"), nobody.pw_shell)),
    }
    monkeypatch.setattr(pwd, "getpwnam", known.__getitem__)
    monkeypatch.setenv("HOME", str(folder / "root"))
    monkeypatch.setenv("SUDO_USER", "nobody")
    yield folder
    shutil.rmtree(folder)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as another user")
def test_root_and_the_user_who_connects_have_the_context(homes: Path) -> None:
    """Each user owns the file in their home directory, and a second run changes nothing."""
    assert len(contexts.ensure("swarm", present=True, check=True)) == 2
    assert list(homes.rglob("meta.json")) == []
    done = contexts.ensure("swarm", present=True, check=False)
    assert done == ["created the Docker context swarm of root", "created the Docker context swarm of nobody"]
    files = {path.relative_to(homes).parts[0]: path.stat().st_uid for path in homes.rglob("meta.json")}
    assert files == {"root": 0, "nobody": (homes / "nobody").stat().st_uid}
    assert contexts.ensure("swarm", present=True, check=False) == [] and os.geteuid() == 0
    assert len(contexts.ensure("swarm", present=False, check=False)) == 2
    assert list(homes.rglob("meta.json")) == []


def test_the_agent_role_passes_the_context_name(fleet: Fleet) -> None:
    fleet.add("node1")
    done = fleet.play("site.yml", "--tags", "agent", "-e", "swarm_engine_context=mine")
    assert done.code == 0, done.text
    assert [call["arguments"]["context"] for call in fleet.calls("swarm_agent")] == ["mine"]
