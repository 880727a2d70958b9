"""The shares hold each deep file once, durations follow the runs, and the release tests resume."""

import subprocess

import yaml

from tests.durations import ROOT, UPGRADES, updated
from tests.release_parts import resume
from tests.shares import NUMBERS, OLDEST, commands, cost, deep_files, divide
from tests.summary import Phase


def test_the_shares_run_each_deep_file_once():
    files = deep_files()
    shares = divide(files, {})
    lines = [" ".join(command) for share in shares.values() for command in commands(share, "x")]
    assert sorted(word for line in lines for word in line.replace(" -k ", "").split() if "/test_" in word) == files
    assert shares == divide(files[::-1], {})
    assert sum(any(file.startswith(OLDEST) for file in share) for share in shares.values()) == 1


def test_one_start_of_the_upgrades_runs_and_is_recorded_by_itself():
    name = f"{UPGRADES}[0.4]"  # the name of another start begins alike
    listed = subprocess.check_output([*next(commands([name], "x")), "--collect-only"], cwd=ROOT, text=True)
    phases = [Phase(line, "passed", 1) for line in listed.splitlines() if line.startswith(UPGRADES)]
    assert updated({"deep": {}}, phases) == {"deep": {name: (ROOT / UPGRADES).read_text().count("\ndef test_")}}


def test_the_shares_take_about_the_same_time():
    seconds = {f"file{number}": 10 * number for number in range(40)}
    costs = [cost(share, seconds) for share in divide(seconds, seconds).values()]
    assert max(costs) < 1.05 * min(costs)


def test_the_hosted_workflow_runs_all_shares():
    jobs = yaml.safe_load((ROOT / ".github/workflows/test.yml").read_text())["jobs"]
    assert tuple(jobs["share"]["strategy"]["matrix"]["share"]) == NUMBERS


def test_a_run_updates_the_durations_of_the_files_that_did_not_fail():
    phases = [Phase("a.py::x", "passed", 2), Phase("a.py::y", "passed", 3), Phase("b.py::x", "failed", 1)]
    assert updated({"deep": {"a.py": 9, "b.py": 9}}, phases) == {"deep": {"a.py": 5, "b.py": 9}}


def test_a_part_runs_again_only_after_a_failure_or_a_change(tmp_path):
    ran = []
    for version in ("one", "one", "two"):
        passed = resume("ab", version, tmp_path / "passed", lambda part: ran.append(part) or part == "a")
    assert (ran, passed) == ([*"ab", "b", *"ab"], {"a": "two"})
