"""Selects a suite (suites.py), skips the lab without root, and records results for the summary (summary.py)."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest

from tests.suites import SUITES, suite_of

FIRST = (
    "first_hour", "verbs", "lab", "site", "deploy", "beyond", "linearizability", "pki", "tutorial", "community_docker",
    "real_stack", "repairs", "pip_install", "released_clients", "managers",
    "netcheck", "hostile_member", "failures", "moving",
)  # fmt: skip
"""Modules with hosts that take minutes. They start first, so that parallel labs finish at about the same time."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--suite", action="append", choices=SUITES, help="run only this suite; repeatable")


def pytest_configure(config: pytest.Config) -> None:
    # The workers of `pytest -n` send their reports to the first process.
    if os.environ.get("TEST_RESULTS") and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Recorder(Path(os.environ["TEST_RESULTS"])))


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Function]) -> None:
    wanted = config.getoption("--suite") or SUITES
    config.hook.pytest_deselected(items=[item for item in items if _suite(item) not in wanted])
    items[:] = sorted((item for item in items if _suite(item) in wanted), key=_place)
    for item in items:
        if os.geteuid() != 0 and "lab" in item.fixturenames:
            item.add_marker(pytest.mark.skip(reason="the lab's hosts need root"))


def _suite(item: pytest.Function) -> str:
    return suite_of(item.nodeid.partition("::")[0], [mark.name for mark in item.iter_markers()], item.fixturenames)


def _place(item: pytest.Function) -> int:
    name = item.path.stem.removeprefix("test_")
    return FIRST.index(name) if name in FIRST and not item.nodeid.startswith("tests/unit/") else len(FIRST)


class Recorder:
    """Appends one line of JSON to a file for each phase of each test, and for each file that cannot be collected."""

    def __init__(self, file: Path) -> None:
        self._file = file

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._write(report, report.duration)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if not report.passed:
            self._write(report, 0.0)

    def _write(self, report: pytest.TestReport | pytest.CollectReport, seconds: float) -> None:
        reason = report.longrepr[2].removeprefix("Skipped: ") if isinstance(report.longrepr, tuple) else ""
        line = {"test": report.nodeid, "outcome": report.outcome, "seconds": round(seconds, 3), "reason": reason}
        with self._file.open("a") as file:
            file.write(json.dumps(line) + "\n")
