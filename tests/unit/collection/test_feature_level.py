"""The playbooks read the feature levels of agents and clusters from files, and refuse those that are too old."""

import json
import re
import tarfile
from pathlib import Path

import pytest
from ansible.errors import AnsibleFilterError
from ansible_collections.swarm.cluster.plugins.filter.levels import level_refusal
from ansible_collections.swarm.cluster.plugins.module_utils import feature_level
from ansible_collections.swarm.cluster.plugins.module_utils.agenthome import toml

from swarm_agent.model.levels import CURRENT
from swarm_client.rules.levels import OLDEST
from tests.support.labkit import ROOT

from .conftest import run_module

SOURCES = str(ROOT / "agent")
BEFORE_0_5 = feature_level.UNNUMBERED


def write_package(folder, level):
    (folder / "swarm_agent" / "model").mkdir(parents=True)
    if level != BEFORE_0_5:
        (folder / feature_level.LEVELS).write_text(f"CURRENT = {level}\n")
    return folder


def archive(folder, level):
    path = folder / f"swarm-agent-{level}.tar.gz"
    with tarfile.open(path, "w:gz") as tar:
        tar.add(write_package(folder / str(level), level), ".")
    return str(path)


def manager(level):
    return {"manager": True, "feature_level": level}


def worker(level):
    return {"manager": False, "feature_level": level}


def test_the_level_of_the_sources_is_the_agents():
    assert feature_level.of_agent(SOURCES) == CURRENT


@pytest.mark.parametrize("level", [BEFORE_0_5, 7, CURRENT])
def test_the_level_of_an_archive(tmp_path, level):
    assert feature_level.of_agent(archive(tmp_path, level)) == level


@pytest.mark.parametrize(
    ("state", "installed", "level"),
    [
        pytest.param(None, 7, 0, id="an old agent without a cluster"),
        pytest.param({}, BEFORE_0_5, BEFORE_0_5, id="an agent that stores no level"),
        pytest.param({"level": 0}, 7, 7, id="an old agent before its first session"),
        pytest.param({"level": 0}, OLDEST, 0, id="a supported agent before its first session"),
        pytest.param({"level": 0}, CURRENT, 0, id="this agent before its first session"),
        pytest.param({"level": 7}, 7, 7, id="an old cluster"),
        pytest.param({"level": 7}, 0, 7, id="an old cluster whose agent is gone"),
        pytest.param({"level": 7}, OLDEST, 7, id="an unfinished upgrade to 0.10"),
        pytest.param({"level": 7}, CURRENT, 0, id="an old state that this agent will raise"),
        pytest.param({"level": OLDEST}, CURRENT, OLDEST, id="an unfinished upgrade to this release"),
    ],
)
def test_the_level_of_a_hosts_cluster(tmp_path, state, installed, level):
    command, version = tmp_path / "swarm-agent", tmp_path / "any home" / "version"
    if installed:
        write_package(version / "lib/python3.11/site-packages", installed)
        command.symlink_to(version / "bin" / "swarm-agent")
    (tmp_path / "agent.toml").write_text(toml({"state_dir": str(tmp_path)}))
    if state is not None:
        (tmp_path / "state.json").write_text(json.dumps(state))
    assert feature_level.of_cluster(str(command), str(tmp_path / "agent.toml")) == level


@pytest.mark.parametrize("is_check", [True, False])
def test_swarm_info_tells_the_level_although_no_agent_answers(tmp_path, monkeypatch, is_check):
    monkeypatch.setattr(feature_level, "of_cluster", lambda: 7)
    assert run_module("swarm_info", {"socket": str(tmp_path / "none")}, is_check)["feature_level"] == 7


@pytest.mark.parametrize(
    "hosts",
    [
        pytest.param([manager(7), worker(7), worker(0)], id="0.9 and a new host"),
        pytest.param([manager(BEFORE_0_5)], id="before 0.5"),
        pytest.param([manager(0), worker(7)], id="only a worker tells"),
        pytest.param([manager(7), worker(OLDEST)], id="a worker from before a downgrade"),
    ],
)
def test_an_old_cluster_must_upgrade_through_0_10(hosts):
    refusal = level_refusal(dict(enumerate(hosts)), SOURCES)
    assert "0.10.0" in refusal and "69552c70" in refusal and "0.3" not in refusal
    assert ("--limit managers" in refusal) == (hosts[0] == manager(0))


@pytest.mark.parametrize(
    "hosts",
    [
        pytest.param([manager(0), {}], id="no cluster"),
        pytest.param([manager(OLDEST), worker(BEFORE_0_5), worker(7)], id="old workers return"),
        pytest.param([manager(7), manager(OLDEST)], id="a manager has missed the rise"),
        pytest.param([manager(0), worker(7), worker(OLDEST)], id="only workers tell"),
    ],
)
def test_an_old_host_does_not_stop_a_supported_cluster(hosts):
    assert level_refusal(dict(enumerate(hosts)), SOURCES) == ""


def test_one_member_decides_for_new_hosts_too(tmp_path):
    facts, last = {"new": manager(0), "member": worker(CURRENT)}, archive(tmp_path, OLDEST)
    assert re.search(rf"level {OLDEST}\b.*cluster.* level {CURRENT}", level_refusal(facts, last))
    assert level_refusal(facts, archive(tmp_path, CURRENT)) == ""
    assert level_refusal({"new": manager(0)}, last) == ""


def test_no_host_gets_an_agent_before_0_10(tmp_path):
    assert "swarm_agent_archive" in level_refusal({"new": manager(0)}, archive(tmp_path, 7))


def test_a_damaged_archive_is_named(tmp_path):
    (tmp_path / "broken.tar.gz").write_text("no archive")
    with pytest.raises(AnsibleFilterError, match=r"cannot read .*broken\.tar\.gz"):
        level_refusal({"member": manager(OLDEST)}, str(tmp_path / "broken.tar.gz"))


def test_the_level_of_the_tarball_is_that_of_its_archives(tmp_path):
    built = Path(archive(tmp_path, CURRENT))
    (tmp_path / "archives.json").write_text(json.dumps({"3.13/x86_64": {"archive": built.name, "sha256": ""}}))
    assert level_refusal({"member": manager(CURRENT)}, str(tmp_path)) == ""
