"""The ssh options in ansible.cfg."""

from __future__ import annotations

import configparser
import shlex
import shutil
import subprocess

import pytest

from tests.unit.playbooks.conftest import ROOT


@pytest.mark.skipif(not shutil.which("ssh"), reason="no ssh here")
def test_ssh_gives_up_on_a_host_that_dies_during_a_task() -> None:
    """Without keepalives, the task waits for minutes until TCP times out."""
    config = configparser.ConfigParser()
    config.read(ROOT / "ansible.cfg")
    command = ["ssh", "-G", *shlex.split(config["ssh_connection"]["ssh_args"]), "host"]
    lines = subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()
    options = dict(line.split(" ", 1) for line in lines)
    assert 0 < int(options["serveraliveinterval"]) * int(options["serveralivecountmax"]) <= 60
