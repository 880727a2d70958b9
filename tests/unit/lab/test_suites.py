"""Each test is in one suite, and a run ends with a summary that hides nothing."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.suites import ROWS, suite_of, suites_in
from tests.summary import Phase, summary

ROOT = Path(__file__).parents[3]


@pytest.mark.parametrize(
    ("path", "suite"),
    [
        ("tests/unit/api/test_new.py", "check"),
        ("tests/sim/test_new.py", "test"),
        ("tests/lab/test_new.py", "deep"),
        ("tests/operations/test_new.py", "deep"),
        ("tests/new/test_new.py", "deep"),
        ("tests/engines/test_new.py", "deep"),
    ],
)
def test_a_new_file_is_in_a_suite(path, suite):
    assert suite_of(path) == suite


def test_an_engine_moves_a_test_to_a_slower_suite():
    assert suite_of("tests/unit/api/test_new.py", fixtures=["tmp_path", "real_door"]) == "test"
    assert suites_in("tests/unit/api/test_new.py", "def test_it(real_door): ...") == {"check", "test"}
    assert suites_in("tests/unit/api/test_new.py", "def test_it(door): ...") == {"check"}


def test_every_row_matches_a_file():
    assert [pattern for pattern, _suite in ROWS if not any(ROOT.glob(pattern))] == []


def test_the_summary_counts_a_test_once_with_its_worst_phase():
    phases = [
        Phase("a.py::good", "passed", 1),
        Phase("a.py::good", "passed", 2),
        Phase("a.py::bad", "failed", 4),
        Phase("a.py::bad", "passed"),
        Phase("b.py::ipvs", "skipped", reason="the kernel has no IPVS"),
        Phase("b.py::ipvs", "passed"),
    ]
    assert list(summary(phases, ["check", "test"], 2, 90)) == [
        "Summary after 1.5 minutes",
        "Slowest files:",
        "     7 s  a.py",
        "     0 s  b.py",
        "Skipped:",
        "  the kernel has no IPVS",
        "       1 in b.py",
        "Not part of this run:",
        "  make test-deep",
        "  make test-release",
        "Failed:",
        "  a.py::bad",
        "1 passed, 1 failed, 1 skipped",
    ]


def test_the_summary_names_a_failure_outside_the_tests():
    assert any("other than a test failed" in line for line in summary([Phase("a.py::good", "passed")], ["check"], 2, 1))


def test_pytest_runs_and_records_only_the_chosen_suite(tmp_path):
    results = tmp_path / "results"
    files = ["tests/unit/model/test_states.py", "tests/sim/test_raft_sim.py"]
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "--suite", "check", *files]
    subprocess.run(command, cwd=ROOT, env={**os.environ, "TEST_RESULTS": str(results)}, check=True, capture_output=True)
    assert files[0] in results.read_text() and files[1] not in results.read_text()
