"""CI runs the deep files that cover a change, within its time."""

from fnmatch import fnmatchcase

from tests.choice import choose
from tests.covers import ROWS, covering, expanded, name_of
from tests.shares import USUAL_LABS, deep_files
from tests.support.checked_out import git

FILES = deep_files()


def test_each_deep_file_has_a_row_and_each_pattern_matches():
    paths = git("ls-files", "--full-name", ":/").splitlines()
    names = {name_of(file) for file in FILES}
    patterns = {name for _sources, tests in ROWS for name in tests.split()}
    sources = {expanded(source) for sources, _tests in ROWS for source in sources.split()}
    assert [it for it in names if not any(fnmatchcase(it, pattern) for pattern in patterns)] == [], "see covers.py"
    assert [it for it in patterns if not any(fnmatchcase(name, it) for name in names)] == []
    assert [it for it in sources if not any(fnmatchcase(path, it) for path in paths)] == []


def test_a_source_a_helper_and_a_test_file_are_covered_and_a_page_is_not():
    paths = ["agent/swarm_agent/dataplane/dns/zones.py", "tests/support/knot.py", "tests/lab/test_pki.py", "README.md"]
    found = [set(map(name_of, covering(path, FILES))) for path in paths]
    assert found == [{"dns"}, {"acme", "acme_dns", "acme_dns_cache"}, {"pki"}, set()]


def test_the_shortest_files_run_until_the_time_is_used():
    seconds = {"long": 500, "short": 100, "middle": 300, "unrelated": 1}
    assert choose(["long", "short", "middle"], seconds, 899 / USUAL_LABS) == ["short", "middle"]
    assert choose(["long", "short", "middle"], seconds, 900 / USUAL_LABS) == ["short", "middle", "long"]
