"""CI runs the deep files that cover a change, within its time, and reaches all others in turn."""

from fnmatch import fnmatchcase

from tests import durations
from tests.choice import MINUTES, choose, rotated
from tests.covers import ROWS, covering, expanded, name_of
from tests.shares import deep_files, time_of
from tests.support.checked_out import git

FILES = deep_files()
SECONDS = durations.recorded()["deep"]
BUDGET = MINUTES * 60


def chosen(*paths, turn=0):
    return choose({path: covering(path, FILES) for path in paths}, rotated(FILES, turn), SECONDS, BUDGET)


def test_each_deep_file_has_a_row_and_each_pattern_matches():
    paths = git("ls-files", "--full-name", ":/").splitlines()
    names = {name_of(file) for file in FILES}
    patterns = {name for _sources, tests in ROWS for name in tests.split()}
    sources = {expanded(source) for sources, _tests in ROWS for source in sources.split()}
    assert [it for it in names if not any(fnmatchcase(it, pattern) for pattern in patterns)] == [], "see covers.py"
    assert [it for it in patterns if not any(fnmatchcase(name, it) for name in names)] == []
    assert [it for it in sources if not any(fnmatchcase(path, it) for path in paths)] == []


def test_a_small_change_gets_all_its_files_and_the_rest_of_the_time_rotates():
    choice = chosen("agent/swarm_agent/dns/zones.py", "tests/support/knot.py", "tests/lab/test_pki.py", "README.md")
    assert {"dns", "acme_dns", "pki"} == set(map(name_of, choice.covering)) and not choice.left_out
    assert 0.95 * BUDGET < time_of(choice.covering + choice.rotating, SECONDS) <= BUDGET


def test_a_large_change_stays_within_the_time_and_names_what_it_leaves_out():
    choice = chosen(*git("ls-files", "--full-name", ":/agent").splitlines())
    assert choice.rotating and choice.left_out and time_of(choice.covering + choice.rotating, SECONDS) <= BUDGET


def test_each_changed_source_gets_a_file_before_one_gets_a_second():
    covers = {"a.py": {"a1", "a2", "a3"}, "b.py": {"b1"}}
    assert choose(covers, [], {"a1": 400, "a2": 400, "a3": 400, "b1": 600}, 350).covering == ["a1", "b1"]


def test_the_rotation_reaches_every_file():
    assert {file for turn in range(len(FILES)) for file in chosen(turn=turn).rotating[:1]} == set(FILES)
