"""The commands for disasters ask on a real terminal, and change nothing before the answer. No playbook runs."""

import os
import pty
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from swarm_cli.hosts import host_keys, inventory, joining
from swarm_cli.hosts.operation import Operation
from swarm_cli.hosts.server import Server
from swarm_cli.main import main
from swarm_client.transport import clusters

SERVERS = [Server(f"host{it}", f"127.0.0.{it}", "root", "1", True) for it in (1, 2)]
PLAN = {"lines": ["Volume db gets a backup."], "refusals": [], "volumes": [], "variables": {}}
FACTS = {
    "recovery_plan": PLAN,
    "restore_plan": PLAN,
    "quorum_plan": {**PLAN, "action": "force", "host": "host1"},
    "replace_was": {"hostname": "host2", "is_back": False, "lost": ["id2"]},
}
COMMANDS = {
    "Replace host2?": "host replace host2",
    "Recover the cluster?": "recover",
    "Restore the cluster?": "restore /mnt/copy root@127.0.0.1:1 root@127.0.0.2:1 --password-file password",
}


class Acted(Exception):
    """The playbook after the plan has begun."""


@pytest.fixture
def keyboard(tmp_path, monkeypatch):
    """The user's side of the terminal, on a machine that remembers two servers."""
    for name in ("SWARM_CLUSTER", "DOCKER_HOST", "DOCKER_CONTEXT"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    Path("password").write_text("hidden\n")
    text, cluster = inventory.new("default", router=True), clusters.load_cluster("default")
    for server in SERVERS:
        text = inventory.with_host(text, "managers", server.name, {"ansible_host": server.address})
    clusters.write_file(cluster.inventory, text)
    clusters.store_managers(cluster, [f"ssh://{server}" for server in SERVERS])
    reports = [SimpleNamespace(facts={"host1": FACTS})]

    def play(operation, name, *more, **variables):
        if not reports:
            raise Acted
        return reports.pop()

    def log_in(operation, servers, may_be_down=False):
        operation.reached |= {it.name: SimpleNamespace(hostname=it.name) for it in servers}

    monkeypatch.setattr(Operation, "play", play)
    monkeypatch.setattr(Operation, "log_in", log_in)
    monkeypatch.setattr(Operation, "servers", lambda operation: SERVERS)
    monkeypatch.setattr(Operation, "refuse_downgrade", lambda operation, servers: None)
    monkeypatch.setattr(joining, "same_servers", lambda *arguments: SERVERS)
    monkeypatch.setattr(host_keys, "changed_key", lambda server, folder: None)
    keys, side = pty.openpty()
    with os.fdopen(keys, "wb", buffering=0) as keyboard, os.fdopen(side) as terminal:
        monkeypatch.setattr(sys, "stdin", terminal)
        yield keyboard


def remembered():
    return {
        path: path.read_text()
        for path in clusters.find_config_folder().rglob("*")
        if path.is_file() and path.suffix != ".log"
    }


@pytest.mark.parametrize("question", COMMANDS)
@pytest.mark.parametrize("answer", [b"\n", b"no\n", b"\x04"])
def test_without_a_yes_nothing_changes(keyboard, capsys, question, answer):
    before = remembered()
    keyboard.write(answer)
    assert main([*COMMANDS[question].split(), "--cluster", "default"]) == 1
    said = capsys.readouterr()
    assert "Volume db gets a backup." in said.out and f"{question} [y/N]" in said.err
    assert "--yes" not in said.err and remembered() == before


@pytest.mark.parametrize("question", COMMANDS)
def test_one_yes_starts_the_work(keyboard, capsys, question):
    keyboard.write(b"y\n")
    with pytest.raises(Acted):
        main([*COMMANDS[question].split(), "--cluster", "default"])
    assert capsys.readouterr().err.count("[y/N]") == 1


def test_an_interrupted_replacement_ends_if_the_old_node_returns(keyboard, capsys, monkeypatch):
    words = ["host", "replace", "host2", "--yes", "--cluster", "default"]
    with pytest.raises(Acted):
        main(words)
    facts = {**FACTS, "target_node": {"id": "id2"}, "replace_was": {"hostname": "host2", "is_back": True, "lost": []}}
    monkeypatch.setattr(Operation, "play", lambda *arguments, **variables: SimpleNamespace(facts={"host1": facts}))
    assert main(words) == 1 and "host2 has come back" in capsys.readouterr().err
    assert not list(clusters.find_config_folder().rglob("replacing-*"))


@pytest.mark.parametrize("question", COMMANDS)
def test_a_dry_run_shows_the_plan_and_does_not_ask(keyboard, capsys, question):
    before = remembered()
    assert main([*COMMANDS[question].split(), "--dry-run", "--cluster", "default"]) == 0
    said = capsys.readouterr()
    assert "Volume db gets a backup." in said.out and "[y/N]" not in said.err and remembered() == before
