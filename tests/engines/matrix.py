"""Runs the suite on hosts of every supported engine, and writes the results into docs/reference/compatibility.md.

    python -m tests.engines.matrix                 # all engines in parallel, each in its own lab
    python -m tests.engines.matrix --engine 26.1   # one engine; updates only its column

With LAB_ENGINE_FOLDER, it runs only that engine, and adds its column. From 29 on, each firewall backend has a column.

Each table row stands for the tests in this folder with that `row` marker, or for the whole tutorial. A cell passes when
all tests of its row pass. The exit code is 1 if any cell does not pass.
"""

from __future__ import annotations

import argparse
import fcntl
import os
import re
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterable

import pytest

from swarm_agent import __version__
from tests.support.labkit import ROOT

from ansible_collections.swarm.lab.plugins.module_utils.releases import ENGINES, NEWEST  # isort: skip (labkit finds it)
from tests.support.engine_choice import choose_engine  # isort: skip

PAGE = ROOT / "docs" / "reference" / "compatibility.md"
BEGIN, END = "<!-- written by `make engines` -->", "<!-- end of what `make engines` writes -->"
TUTORIAL = "tests/compat/test_tutorial.py"
UPGRADE = "in-place engine upgrade"
GOOD, BAD, NOT_RUN = "✅", "❌", "not run"
Cells = dict[str, dict[str, str]]  # row → engine → what the table shows


class Recorder:
    """A pytest plugin that records the test outcomes for each table row."""

    def __init__(self) -> None:
        self.outcomes: dict[str, set[str]] = defaultdict(set)
        self._rows: dict[str, str] = {}

    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        for item in items:
            marker = item.get_closest_marker("row")
            self._rows[item.nodeid] = marker.args[0] if marker else "tutorial"

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.when == "call" or report.outcome != "passed":
            self.outcomes[self._rows[report.nodeid]].add(report.outcome)


def column(engine: str) -> dict[str, str]:
    """Run the suite on hosts with this engine. Return the table's cells by row."""
    os.environ["LAB_ENGINE"] = engine
    recorder = Recorder()
    pytest.main(["-q", "-rf", "--rootdir", str(ROOT), str(ROOT / TUTORIAL), str(ROOT / "tests/engines")], [recorder])
    return {
        row: GOOD if outcomes == {"passed"} else "" if outcomes == {"skipped"} else BAD
        for row, outcomes in recorder.outcomes.items()
    }


def read(page: str) -> Cells:
    """Parse the cells of the page's table."""
    lines = re.findall(r"^\| (.+) \|$", page.partition(BEGIN)[2].partition(END)[0], re.MULTILINE)
    if not lines:
        return {}
    _, *engines = lines[0].split(" | ")
    return {row: dict(zip(engines, cells, strict=True)) for row, *cells in (line.split(" | ") for line in lines[2:])}


def write(page: str, cells: Cells) -> str:
    """The page with these cells in its table."""
    if BEGIN not in page or END not in page:
        raise ValueError(f"{PAGE.name} lacks the lines {BEGIN} and {END}, between which the table belongs")
    others = sorted({engine for found in cells.values() for engine in found} - ENGINES.keys(), key=order_column)
    engines = [*ENGINES, *others]
    table = [[f"Agent {__version__}", *engines], ["---"] * (len(engines) + 1)]
    table += [[row, *(found.get(engine) or "?" for engine in engines)] for row, found in cells.items()]
    text = "\n".join(f"| {' | '.join(line)} |" for line in table)
    return f"{page.partition(BEGIN)[0]}{BEGIN}\n{text}\n{END}{page.partition(END)[2]}"


def order_column(name: str) -> tuple[list[int], str]:
    return [int(number) for number in re.findall(r"\d+", name)], name


def name_column(engine: str) -> str:
    """Return the heading for the engine that the lab's variables make of this one, such as "29.7, nftables"."""
    choice = choose_engine(engine)
    version = ".".join(map(str, choice.version))
    return version if choice.firewall == "iptables" else f"{version}, {choice.firewall}"


def note(engine: str, column: dict[str, str]) -> bool:
    """Write an engine's column into the page. Return whether all its cells pass."""
    with PAGE.open("r+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)  # runs for other engines may finish at the same time
        page = file.read()
        cells = read(page)
        for row, cell in column.items():
            cells.setdefault(row, {})[engine] = cell
        # The other engines are upgraded to the newest, so its cell summarizes their results.
        upgrades = cells.setdefault(UPGRADE, {})
        others = {upgrades.get(old, "?") for old in ENGINES if old != NEWEST}
        if engine not in ENGINES:
            upgrades[engine] = NOT_RUN
        upgrades[NEWEST] = others.pop() if len(others) == 1 else BAD if BAD in others else "?"
        file.seek(0)
        file.write(write(page, cells))
        file.truncate()
    return all(cell == GOOD for row, cell in column.items() if row != UPGRADE or engine in ENGINES.keys() - {NEWEST})


def main(arguments: Iterable[str]) -> int:
    """Run the command and return its exit code."""
    parser = argparse.ArgumentParser(prog="tests.engines.matrix", description=__doc__.partition("\n")[0])
    parser.add_argument("--engine", choices=ENGINES, help="only this one")
    engine = parser.parse_args(list(arguments)).engine
    if engine:
        return 0 if note(name_column(engine), column(engine)) else 1
    labs = [(engine, "iptables") for engine in ENGINES]
    if (newest := choose_engine(NEWEST)).folder:
        labs = [(NEWEST, "iptables"), *([(NEWEST, "nftables")] if newest.version >= (29, 0) else [])]
    runs = []
    for engine, firewall in labs:
        variables = {**os.environ, "LAB_NAME": f"engine-{engine}-{firewall}", "LAB_FIREWALL": firewall}
        command = [sys.executable, "-m", "tests.engines.matrix", "--engine", engine]
        runs.append(subprocess.Popen(command, cwd=ROOT, env=variables))
    return max([each.wait() for each in runs])


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
