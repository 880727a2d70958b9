"""Selects a suite (suites.py), skips the lab without root, and records results for the summary (summary.py)."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest

from tests import admission, durations, one_library, sharing
from tests.skipping_clock import CLOCK
from tests.suites import SUITES, suite_of, suites_in

one_library.install()
CLOCK.install()
os.environ["LANGUAGE"] = "C"  # otherwise argparse searches the disk for translations, three times for each verb

# The product treats pipelines differently. A test plays a person's machine unless it sets one of these itself.
for _sign in ("CI", "JENKINS_URL", "TF_BUILD", "TEAMCITY_VERSION"):
    os.environ.pop(_sign, None)


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    pluginmanager.register(sharing)
    parser.addoption("--suite", action="append", choices=SUITES, help="run only this suite; repeatable")
    parser.addoption("--as-cores-allow", action="store_true", help="with -n: begin a file only if a core has time")


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("--as-cores-allow") and hasattr(config, "workerinput"):
        shared_folder = Path(config.option.basetemp).with_name("admission")  # beside the processes' own folders
        config.pluginmanager.register(admission.Admission(shared_folder, config.workerinput["workerid"]))
    # The workers of `pytest -n` send their reports to the first process.
    if os.environ.get("TEST_RESULTS") and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Recorder(Path(os.environ["TEST_RESULTS"])))


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Leave out the files of other suites, which each process would otherwise import."""
    wanted = config.getoption("--suite")
    if wanted and collection_path.match("test_*.py"):
        path = str(collection_path.relative_to(config.rootpath))
        if suites_in(path, collection_path.read_text()).isdisjoint(wanted):
            return True
    return None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Function]) -> None:
    wanted = config.getoption("--suite") or SUITES
    config.hook.pytest_deselected(items=[item for item in items if _suite(item) not in wanted])
    items[:] = [item for item in items if _suite(item) in wanted]
    if hasattr(config, "workerinput"):  # long files start first, so that parallel labs finish at about the same time
        seconds = durations.recorded()
        items.sort(key=lambda item: -seconds.get(item.nodeid.partition("::")[0], durations.DEFAULT))
    for item in items:
        if os.geteuid() != 0 and ("lab" in item.fixturenames or item.get_closest_marker("lab")):
            item.add_marker(pytest.mark.skip(reason="the lab's hosts need root"))


def _suite(item: pytest.Function) -> str:
    suite = suite_of(item.nodeid, item.fixturenames)
    if suite != suite_of(item.nodeid) and suite not in suites_in(item.nodeid, item.path.read_text()):
        raise pytest.UsageError(f"no suite would run {item.nodeid}: its file must name the fixture of its engine")
    return suite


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
        details = report.longrepr
        reason = details[2].removeprefix("Skipped: ") if isinstance(details, tuple) else report.longreprtext
        line = {"test": report.nodeid, "outcome": report.outcome, "seconds": round(seconds, 3), "reason": reason}
        with self._file.open("a") as file:
            file.write(json.dumps(line) + "\n")
