"""The other ways to run examples/notes: with `docker compose`, and on servers that the user reaches by ssh."""

import os
import shutil
from contextlib import closing

import pytest

from tests.support import programs, stand_ins
from tests.support.clusterkit import outside, with_agents
from tests.support.labkit import ROOT, run
from tests.support.reader import Reader, Step
from tests.support.tutorial import PAGE, start_over

pytestmark = pytest.mark.lab


@pytest.mark.timeout(1800)
def test_the_example_also_runs_with_docker_compose(lab, tmp_path):
    first, project = lab.host("host1"), shutil.copytree(ROOT / "examples" / "notes", tmp_path / "notes")
    (project / ".env").write_text("DB_PASSWORD=secret\n")
    program = programs.from_conda_forge("docker-compose", "docker-compose=5.5.1")
    compose = [str(program), f"--host=unix://{first.socket('engine.sock')}", "--project-name=plain"]
    outside(with_agents(lab))
    stand_ins.load(lab.home, first.name)
    try:
        run([*compose, "up", "--wait"], cwd=project, timeout=900)
        address = run([*compose, "port", "web", "8000"], cwd=project).out
        assert first.exec(f"curl -sS -d 'buy milk' {address}; curl -sS {address}").out == "saved\nNotes\n- buy milk"
    finally:
        run([*compose, "down", "--volumes", "--rmi=local"], cwd=project, timeout=300)
        first.engine("rmi", "--force", *stand_ins.RECIPES)


@pytest.mark.timeout(3600)
def test_the_tutorial_works_on_your_own_servers(lab, tmp_path):
    """The lab's hosts play the servers. The reader enters their addresses, and the stand-ins replace Docker Hub."""
    run(["git", "clone", "--quiet", str(ROOT), str(tmp_path / "clone")])
    ssh = tmp_path / "bin" / "ssh"
    ssh.parent.mkdir()
    options = f"-F /dev/null -i {lab.home.key} -o UserKnownHostsFile={lab.home.known_hosts}"
    ssh.write_text(f'#!/bin/sh\nexec {shutil.which("ssh")} {options} "$@"\n')
    ssh.chmod(0o755)
    addresses, *install = PAGE["On your own servers"]
    entered = addresses.command
    for number, host in enumerate(lab, 11):
        entered = entered.replace(f"192.0.2.{number}", host.address)
    assert "192.0.2." not in entered
    start_over(lab)
    with closing(
        Reader(
            tmp_path / "clone",
            PATH=f"{ssh.parent}:{os.environ['PATH']}",
            XDG_CONFIG_HOME=str(tmp_path),
            no_proxy="notes.test",
        )
    ) as reader:
        try:
            reader.follow([Step(entered), *install])
            stand_ins.load(lab.home, "host1")
            reader.follow([Step(f"HOME={tmp_path}"), *PAGE["Deploy"]])
        finally:
            start_over(lab)
