"""Provides the `lab` and `bed` fixtures, and reports playbook durations at the end of the run."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from tests.support.bed_fixture import bed
from tests.support.new_hosts import lab
from tests.support.playbooks import PLAYED

__all__ = ["bed", "lab"]


def pytest_terminal_summary(terminalreporter: Any) -> None:
    if not PLAYED:
        return
    load = Path("/proc/loadavg").read_text().split()[0]
    terminalreporter.section(f"playbooks (seconds, module tasks a host, changes; load {load})")
    for run in PLAYED:
        told = " ".join(run.arguments)[:90]
        terminalreporter.write_line(f"{run.seconds:7.1f} {run.tasks:4} {sum(run.changed.values()):4} {told}")
