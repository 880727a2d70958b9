"""`swarm offsite` on a laptop: its exit code, and the program that its advice names."""

import argparse
from types import SimpleNamespace

import pytest

from swarm_cli import cluster_verbs
from swarm_client.api.client import Client
from swarm_client.api.errors import ClientError


@pytest.fixture
def swarm(monkeypatch):
    def run(*words, repository=""):
        status = {"Repository": repository, "Paused": bool(repository), "Copies": []}
        monkeypatch.setattr(Client, "get", lambda *_: status)
        parser = argparse.ArgumentParser(prog="swarm")
        cluster_verbs.add_commands(parser.add_subparsers())
        options = parser.parse_args(["offsite", *words])
        manager = SimpleNamespace(socket="/none", uses_key=False, endpoint=SimpleNamespace(url="ssh://manager"))
        options.run(SimpleNamespace(options=options, manager=manager))

    return run


def test_status_fails_while_the_copy_is_off(swarm):
    with pytest.raises(ClientError, match="swarm offsite set"):
        swarm("status")
    swarm("status", "--json")


def test_printed_advice_names_swarm(swarm, capsys):
    swarm("status", repository="s3:https://s3.example.com/backups")
    said = capsys.readouterr().out
    assert said.endswith("  swarm offsite resume\n") and "later backups" in said


def test_an_empty_file_name_is_refused(swarm, capsys):
    with pytest.raises(SystemExit):
        swarm("set", "s3:https://s3.example.com/backups", "--keys-file", "keys", "--password-file", "")
    assert "argument --password-file:" in capsys.readouterr().err
