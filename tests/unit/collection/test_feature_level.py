"""The playbooks read the feature levels of agents and clusters from files, and refuse an agent that is too old."""

import json
import re
import tarfile
from pathlib import Path

import pytest
from ansible.errors import AnsibleFilterError
from ansible_collections.swarm.cluster.plugins.filter.levels import level_refusal
from ansible_collections.swarm.cluster.plugins.module_utils import feature_level

from swarm_agent.model import levels
from tests.support.labkit import ROOT

FILES = {1: ["swarm_agent/daemon.py"], 2: [feature_level.SIGNATURES], levels.CURRENT: [feature_level.LEVELS]}


def archive(folder, level):
    path = folder / f"swarm-agent-{level}.tar.gz"
    with tarfile.open(path, "w:gz") as tar:
        for name in FILES[level]:
            tar.add(ROOT / "agent" / name, name)
    return str(path)


def test_the_level_of_the_sources_is_the_agents():
    assert feature_level.of_agent(str(ROOT / "agent")) == levels.CURRENT


@pytest.mark.parametrize("level", FILES)
def test_the_level_of_an_archive(tmp_path, level):
    assert feature_level.of_agent(archive(tmp_path, level)) == level


@pytest.mark.parametrize(
    ("state", "installed", "level"),
    [(None, 2, 0), ({}, 1, 1), ({}, 2, 2), ({"level": 0}, levels.CURRENT, 1), ({"level": 7}, levels.CURRENT, 7)],
)
def test_the_level_of_a_hosts_cluster(tmp_path, state, installed, level):
    [name] = FILES[installed]
    file = tmp_path / "current/lib/python3.11/site-packages" / name
    file.parent.mkdir(parents=True)
    file.write_bytes((ROOT / "agent" / name).read_bytes())
    (tmp_path / "agent.toml").write_text(f'state_dir = "{tmp_path}"\n')
    if state is not None:
        (tmp_path / "state.json").write_text(json.dumps(state))
    assert feature_level.of_cluster(str(tmp_path / "current"), str(tmp_path / "agent.toml")) == level


def test_one_member_decides_for_new_hosts_too(tmp_path):
    facts = {"new": {"feature_level": 0}, "member": {"feature_level": levels.CURRENT}}
    assert re.search(rf"level 2\b.*cluster.* level {levels.CURRENT}", level_refusal(facts, archive(tmp_path, 2)))
    assert level_refusal(facts, archive(tmp_path, levels.CURRENT)) == ""
    assert level_refusal({"new": facts["new"]}, archive(tmp_path, 1)) == ""


def test_a_damaged_archive_is_named(tmp_path):
    (tmp_path / "broken.tar.gz").write_text("no archive")
    with pytest.raises(AnsibleFilterError, match=r"cannot read .*broken\.tar\.gz"):
        level_refusal({"member": {"feature_level": 3}}, str(tmp_path / "broken.tar.gz"))


def test_the_level_of_the_tarball_is_that_of_its_archives(tmp_path):
    built = Path(archive(tmp_path, levels.CURRENT))
    (tmp_path / "archives.json").write_text(json.dumps({"3.13/x86_64": {"archive": built.name, "sha256": ""}}))
    assert level_refusal({"member": {"feature_level": levels.CURRENT}}, str(tmp_path)) == ""
