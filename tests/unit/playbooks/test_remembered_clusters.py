"""The host verbs choose their cluster as all verbs do, and read its inventory with the real Ansible."""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Callable
from pathlib import Path

import pytest

from swarm_cli.hosts import inventory
from swarm_cli.hosts.operation import locked
from swarm_cli.main import main
from swarm_client.transport import clusters

Swarm = Callable[..., str]


@pytest.fixture
def swarm(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Swarm:
    """The command, on a machine with a desktop's Docker context and the current cluster `live`."""
    for name in ("DOCKER_HOST", "DOCKER_CONTEXT", "SWARM_CLUSTER"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "Application Support"))
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    use_context(f"unix://{tmp_path}/none")
    live = clusters.load_cluster("live")
    variables = {"ansible_host": "127.0.0.1", "ansible_port": 1}
    clusters.write_file(live.inventory, inventory.with_host(inventory.new("live", True), "managers", "one", variables))
    clusters.store_managers(live, ["ssh://127.0.0.1:1"])
    clusters.set_current_cluster("live")

    def run(line: str, code: int = 0) -> str:
        ended, text = main(line.split()), "".join(capsys.readouterr())
        assert ended == code, text
        return text

    return run


def use_context(url: str) -> None:
    described = json.dumps({"Endpoints": {"docker": {"Host": url}}})
    clusters.write_file(Path("contexts/meta", hashlib.sha256(b"mine").hexdigest(), "meta.json"), described)
    Path("config.json").write_text('{"currentContext": "mine"}')


@pytest.mark.parametrize(
    "verb", ["init", "upgrade", "host add one", "host drain one", "host activate one", "host rm one"]
)
def test_no_verb_takes_the_remembered_cluster_while_docker_names_another(
    swarm: Swarm, monkeypatch: pytest.MonkeyPatch, verb: str
) -> None:
    use_context("ssh://127.0.0.1:2")
    assert "selects ssh://127.0.0.1:2" in swarm(verb, 1)
    monkeypatch.setenv("DOCKER_HOST", "ssh://127.0.0.1:3")
    assert "selects ssh://127.0.0.1:3" in swarm(verb, 1)
    assert "--cluster live" in swarm("cluster use live")
    with locked(clusters.load_cluster("live")):
        assert re.search(r"another command .* live", swarm(f"{verb} --cluster live", 1))


def test_an_existing_inventory_is_remembered_and_outlasts_that(swarm: Swarm) -> None:
    Path("mine.ini").write_text("[managers]\none ansible_host=::1\n[workers]\ntwo\n")
    clusters.write_file(Path("group_vars/all.yml"), "admin: me\nansible_user: '{{ admin }}'\nansible_port: 1\n")
    swarm("cluster add old mine.ini")
    assert clusters.find_cluster(clusters.read_current_name()).managers == ("ssh://me@[::1]:1",)
    assert re.search(r"cluster live.*`swarm cluster forget`", swarm("cluster add live mine.ini", 1))
    swarm("cluster forget old")
    assert not clusters.read_current_name() and clusters.list_names() == ["live"] and Path("mine.ini").exists()
    assert "one:" in Path(swarm("cluster forget live").partition("inventory is ")[2].strip()).read_text()


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("init 127.0.0.1:2", "add --cluster NAME"),
        ("init 127.0.0.1:1 --no-router", "swarm_router to false"),
        ("init 127.0.0.1:1 --managers 3", "3 servers"),
        ("init --cluster ../up 127.0.0.1:1", "valid cluster name"),
        ("init --cluster new", "swarm init root@192.0.2.11"),
        ("host add one", "already one of the managers"),
        ("host add 127.0.0.1:2", "cannot log in to 127.0.0.1:2"),
        ("cluster use other", "no cluster other"),
    ],
)
def test_a_refusal_names_its_cause_and_changes_nothing(swarm: Swarm, line: str, expected: str) -> None:
    before = clusters.load_cluster("live").inventory.read_text()
    assert expected in swarm(line, 1) and clusters.read_current_name() == "live"
    assert clusters.find_cluster("live").inventory.read_text() == before and clusters.list_names() == ["live"]


def test_a_mistake_in_the_inventory_is_located(swarm: Swarm) -> None:
    clusters.write_file(clusters.load_cluster("live").inventory, "managers:\n  hosts:\n    one:\n   two:\n")
    assert "inventory.yml:4" in swarm("upgrade", 1)


def test_a_failed_init_can_be_repeated_without_routers(swarm: Swarm) -> None:
    failed = clusters.load_cluster("failed")
    clusters.write_file(failed.inventory, clusters.load_cluster("live").inventory.read_text())
    assert "cannot log in" in swarm("init --cluster failed 127.0.0.1:1 --no-router", 1)
    assert "swarm_router: false" in failed.inventory.read_text()


def test_a_restore_checks_the_inventory_as_init_does(swarm: Swarm) -> None:
    Path("password").write_text("hidden")
    line = "restore /backups 127.0.0.1:1 --password-file password"
    assert "--no-firewall has no effect" in swarm(f"{line} --no-firewall", 1)
    assert "cannot log in" in swarm(line, 1)
    assert "cannot log in" in swarm(f"{line} --cluster new", 1) and clusters.list_names() == ["live"]
