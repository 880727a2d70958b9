"""The shares hold each deep file once, and durations follow the runs."""

import yaml

from tests.durations import updated
from tests.shares import COUNTING, NUMBERS, commands, cost, deep_files, divide
from tests.summary import Phase
from tests.support.checked_out import ROOT


def test_the_shares_run_each_deep_file_once():
    files = deep_files()
    shares = divide(files, {})
    words = [word for share in shares.values() for command in commands(share) for word in command]
    assert sorted(word for word in words if "/test_" in word) == files
    assert shares == divide(files[::-1], {})
    assert set(COUNTING) < set(files)


def test_the_shares_take_about_the_same_time():
    seconds = {f"file{number}": 10 * number for number in range(40)}
    costs = [cost(share, seconds) for share in divide(seconds, seconds).values()]
    assert max(costs) < 1.05 * min(costs)


def test_the_hosted_workflow_runs_all_shares():
    jobs = yaml.safe_load((ROOT / ".github/workflows/test.yml").read_text())["jobs"]
    assert tuple(jobs["share"]["strategy"]["matrix"]["share"]) == NUMBERS


def test_a_run_updates_the_durations_of_the_files_that_did_not_fail():
    phases = [Phase("a.py::x", "passed", 2), Phase("a.py::y", "passed", 3), Phase("b.py::x", "failed", 1)]
    assert updated({"a.py": 9, "b.py": 9}, phases) == {"a.py": 5, "b.py": 9}
