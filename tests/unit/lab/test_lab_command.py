"""The command tests/lab/lab, without hosts."""

import argparse

from ansible_collections.swarm.lab.plugins.module_utils.state import Home

from tests.support import cli


def test_up_ignores_the_inventory_of_an_earlier_lab(tmp_path, monkeypatch):
    playbook = tmp_path / "ansible-playbook"
    playbook.write_text('#!/bin/sh\n[ -z "$ANSIBLE_INVENTORY" ] && exit 7\nexit 1\n')
    playbook.chmod(0o755)
    monkeypatch.setattr(cli, "_ansible_playbook", lambda _root: str(playbook))
    monkeypatch.setenv("ANSIBLE_INVENTORY", str(tmp_path / "removed.yml"))
    assert cli.up(Home(tmp_path), argparse.Namespace(store=None, hosts=1, managers=1, subnet="", engine="")) == 7
