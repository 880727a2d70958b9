"""`swarmctl volume` reports the outcome of what it started. The agent's answers are scripted."""

from __future__ import annotations

import io

import pytest
from msgspec.structs import replace

from swarm_agent.cli import volume_watch
from swarm_agent.cli.client import CommandError
from swarm_agent.cli.main import build_parser, console_for, execute
from swarm_agent.model.base import encode
from swarm_agent.model.volume_api import CopyInfo, MoveInfo, VolumeInfo

MOVE = MoveInfo(id="m", source="host1", target="host2", phase="prepare", size=2000)
READY = VolumeInfo(name="db", state="ready", hostname="host1", size=2000, services=["pg"])
MOVING = replace(READY, state="moving", move=MOVE)


class Script:
    def __init__(self, answers):
        self.answers = list(answers)

    def call(self, method, path, body=None):
        answer = self.answers.pop(0)
        if isinstance(answer, Exception):
            raise answer
        return encode(answer)

    def optional(self, path):
        return self.answers.pop(0)


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch):
    monkeypatch.setattr(volume_watch, "POLL", 0)


def run(line, *answers):
    out, agent = io.StringIO(), Script(answers)
    execute(agent, build_parser().parse_args(["volume", *line.split()]), console_for(out))
    assert not agent.answers
    return " ".join(out.getvalue().split())


def test_a_move_shows_progress_and_outlasts_a_leader_change():
    copying = replace(MOVING, move=replace(MOVE, phase="copy", copied=1000))
    done = replace(READY, hostname="host2", last_move=MOVE)
    arriving = replace(done, state="arriving")
    said = run("move db host2", MOVING, CommandError("no leader"), copying, arriving, arriving, done)
    assert said == "moving volume db from host1 to host2 copying 1 kB of 2 kB volume db is on host2"


def test_a_move_that_fails_is_an_error():
    with pytest.raises(CommandError, match="stays on host1: no space left"):
        run("move db", MOVING, replace(READY, last_move=replace(MOVE, error="no space left")))


def test_rm_waits_until_the_record_has_gone():
    backups = {"Copies": [{"Hostname": "host2", "Path": "/kept/db", "Size": 5}]}
    said = run("rm db", backups, {}, replace(READY, state="removing"), CommandError("managed volume db not found", 404))
    assert said == "volume db is deleted its backups stay in host2:/kept/db (5 B)"


def test_ls_and_inspect_show_problems_and_copies():
    odd = replace(READY, problem="it is odd", copies=[CopyInfo(hostname="host3", size=5)])
    assert run("ls", [odd], []).endswith("db host1 2 kB ready pg warning: it is odd")
    assert run("inspect db", odd).endswith("host3 5 B you delete it engine volume")


def test_adopt_outlasts_a_passing_problem_but_not_a_lasting_one(monkeypatch):
    busy = replace(READY, state="arriving", problem="container db.1 still uses volume db")
    assert run("adopt db host1 --empty --force", busy, busy, READY) == "volume db is on host1"
    monkeypatch.setattr(volume_watch, "PATIENCE", -1)
    with pytest.raises(CommandError, match="still uses"):
        run("adopt db host1 --empty --force", busy, busy)
