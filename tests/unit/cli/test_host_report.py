"""Ansible ends with code 4 after an unreachable host, and also when it cannot read a file."""

import io

import pytest

from swarm_cli.hosts.pulse import Pulse
from swarm_cli.hosts.report import Report
from swarm_cli.output import Output


def test_a_run_may_miss_a_dead_host_but_must_reach_its_end() -> None:
    output = Output(io.StringIO(), io.StringIO())
    report = Report(output, io.StringIO(), Pulse(output))
    result = {"unreachable": True, "msg": "no route"}
    report.take({"event": "runner_on_unreachable", "event_data": {"host": "one", "res": result}})
    assert "code 4" in report.failure(4, down={"one"})
    report.take({"event": "playbook_on_stats"})
    assert report.failure(4, down={"one"}) == ""
    assert report.failure(4, down=set()) == "cannot reach one: no route"


def test_without_a_terminal_a_long_task_is_named_every_ten_seconds_with_the_hosts_that_still_work() -> None:
    out, now = io.TextIOWrapper(io.BytesIO(), "utf-8"), 0.0
    output = Output(out, io.StringIO())
    report = Report(output, io.StringIO(), Pulse(output, lambda: now))
    report.take({"event": "playbook_on_task_start", "event_data": {"task": "Install the engine"}})
    for kind, host in (("runner_on_start", "one"), ("runner_on_start", "two"), ("runner_on_skipped", "one")):
        report.take({"event": kind, "event_data": {"host": host}})
    while now < 20:
        now += 0.5
        report.tick()
    out.seek(0)
    assert out.read().splitlines() == ["   7s  Install the engine (two) ...", "  14s  Install the engine (two) ..."]


def test_a_failed_step_keeps_its_command_and_its_warnings() -> None:
    errors = io.TextIOWrapper(io.BytesIO(), "utf-8")
    output = Output(io.StringIO(), errors)
    report = Report(output, io.StringIO(), Pulse(output))
    result = {
        "msg": "Error executing command.",
        "cmd": "ufw allow 80/tcp",
        "rc": 2,
    }
    result["warnings"] = ["ssh is missing", "one: it names itself"]
    data = {"host": "one", "task": "Run the agent", "task_action": "swarm.cluster.swarm_agent", "res": result}
    report.take({"event": "runner_on_failed", "event_data": data})
    assert report.failure(2, set()).endswith("Error executing command.\n`ufw allow 80/tcp` failed with code 2")
    errors.seek(0)
    assert errors.read().splitlines() == ["warning: one: ssh is missing", "warning: one: it names itself"]


@pytest.mark.parametrize(("action", "shown"), [("debug", "Look for things to report"), ("set_fact", "Warn")])
def test_a_task_that_runs_on_this_machine_names_no_host_and_is_no_warning(action: str, shown: str) -> None:
    out, now = io.TextIOWrapper(io.BytesIO(), "utf-8"), 0.0
    output = Output(out, io.StringIO())
    report = Report(output, io.StringIO(), Pulse(output, lambda: now))
    data = {"task": "Warn", "task_action": f"ansible.builtin.{action}", "host": "new-server-1"}
    for kind in ("playbook_on_task_start", "runner_on_start"):
        report.take({"event": kind, "event_data": data})
    now = 7
    report.tick()
    out.seek(0)
    assert out.read() == f"   7s  {shown} ...\n"
