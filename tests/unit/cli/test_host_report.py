"""Ansible ends with code 4 after an unreachable host, and also when it cannot read a file."""

import io

from swarm_cli.hosts.report import Report
from swarm_cli.output import Output


def test_a_run_may_miss_a_dead_host_but_must_reach_its_end() -> None:
    report = Report(Output(io.StringIO(), io.StringIO()), io.StringIO(), 0)
    result = {"unreachable": True, "msg": "no route"}
    report.take({"event": "runner_on_unreachable", "event_data": {"host": "one", "res": result}})
    assert "ended with code 4" in report.failure(4, down={"one"})
    report.take({"event": "playbook_on_stats"})
    assert report.failure(4, down={"one"}) == ""
    assert report.failure(4, down=set()) == "cannot reach one: no route"
