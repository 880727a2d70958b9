"""What the host verbs refuse, and what they keep in an inventory."""

from unittest.mock import MagicMock

import pytest
import yaml

from swarm_cli.hosts import inventory, maintenance, operation, recovering, restoring
from swarm_cli.hosts.server import Server
from swarm_client.api.errors import ClientError


@pytest.fixture
def work(tmp_path):
    cluster = MagicMock(inventory=tmp_path / "inventory.yml")
    work = operation.Operation(cluster, MagicMock(), tmp_path, MagicMock())
    work.logins = MagicMock()
    return work


def test_an_older_command_does_not_replace_a_newer_agent(work, monkeypatch):
    monkeypatch.setattr(operation, "__version__", "0.9.0")
    managers, work.reached = [Server("a", "192.0.2.1", is_manager=True)], {"a": MagicMock()}
    for version in ("", "0.8.5", "0.9.0-dev0"):
        work.logins.agent_version.return_value = version
        work.refuse_downgrade(managers)
    work.logins.agent_version.return_value = "0.10.0"
    with pytest.raises(ClientError, match=r"0\.10\.0"):
        work.refuse_downgrade(managers)


def test_an_inventory_that_cannot_be_edited_stays_and_the_error_names_the_step(work):
    text = "workers:\n  hosts: {a: {}, b: {}}\n"
    work.cluster.inventory.write_text(text)
    with pytest.raises(ClientError, match=r"inventory\.yml: line 2: .* Remove a there"):
        maintenance.strike(work, "a")
    assert work.cluster.inventory.read_text() == text


def test_the_restored_settings_enter_the_inventory_once(work):
    work.cluster.inventory.write_text(inventory.new("restored", router=True))
    settings = {"swarm_cluster_settings": {"data_path_port": 4800}, "swarm_certificates_expiry": "3600s"}
    restoring._write_variables(work, settings)
    restoring._write_variables(work, {"swarm_certificates_expiry": "60s"})
    assert yaml.safe_load(work.text())["all"]["vars"].items() >= settings.items()


def test_a_lost_host_that_has_returned_stays_in_the_inventory():
    servers = [Server(name, f"192.0.2.{number}") for number, name in enumerate("abcd")]
    nodes = [{"hostname": "a", "address": "10.0.0.1"}, {"hostname": "other", "address": "192.0.2.1"}]
    assert recovering._still_lost({"lost_hosts": ["a", "b", "c"]}, servers, nodes) == ["c"]
