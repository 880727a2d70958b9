"""CI runs the deep files that cover a change, within its time."""

import re
from fnmatch import fnmatchcase

import pytest

from swarm_cli.groups import GROUPS
from tests import durations
from tests.choice import MINUTES, choose
from tests.covers import FOLDERS, ROWS, covering, expanded, name_of
from tests.shares import USUAL_LABS, deep_files
from tests.support.checked_out import ROOT, git

FILES = deep_files()
SOURCES = git("ls-files", "agent/*.py", "client/*.py", "collections/*.py", "playbooks", "roles", "web").splitlines()
COMMANDS = {path: (ROOT / path).read_text() for path in SOURCES if path.startswith(FOLDERS["S/"])}


def without_a_row(paths, rows=ROWS):
    """The paths that no row names. A pattern that takes any new file of a whole program does not count."""
    strangers = [f"{folder}new.py" for folder in (*FOLDERS.values(), "roles/")]
    patterns = {expanded(source) for sources, _tests in rows for source in sources.split()}
    specific = [it for it in patterns if not any(fnmatchcase(stranger, it) for stranger in strangers)]
    return [path for path in paths if not any(fnmatchcase(path, it) for it in specific)]


def files_of(verb):
    """The file that declares a verb, and the library's file VERB.py or stack_VERB.py if that one imports it."""
    for path, text in COMMANDS.items():
        if re.search(rf'add_(verb|group)\(\s*commands,\s*"{verb}"', text):
            yield path
            imports = rf"from swarm_client\.(\w+)(?:\.| import .*\b)((?:stack_)?{verb})\b"
            yield from (expanded(f"L/{folder}/{name}.py") for folder, name in re.findall(imports, text))


def commands_in(file):
    """A test file without the docker CLI's own `swarm` commands, and without expected values."""
    return re.sub(r"(docker| == ).*", "", (ROOT / file).read_text())


def test_each_deep_file_has_a_row_and_each_pattern_matches():
    paths = git("ls-files", "--full-name", ":/").splitlines()
    names = {name_of(file) for file in FILES}
    patterns = {name for _sources, tests in ROWS for name in tests.split()}
    sources = {expanded(source) for sources, _tests in ROWS for source in sources.split()}
    assert [it for it in names if not any(fnmatchcase(it, pattern) for pattern in patterns)] == [], "see covers.py"
    assert [it for it in patterns if not any(fnmatchcase(name, it) for name in names)] == []
    assert [it for it in sources if not any(fnmatchcase(path, it) for path in paths)] == []


def test_each_source_has_a_row():
    assert without_a_row(it for it in SOURCES if not it.endswith("/__init__.py")) == [], "add it to tests/covers.py"


@pytest.mark.parametrize("catch_all", ["*", "*.py", "A/*", "P/*", "U/*.py", "L/*", "S/*", "collections/*", "roles/*"])
def test_a_row_for_a_whole_program_does_not_count(catch_all):
    new = [expanded(path) for path in ("A/a/b.py", "P/a/b.py", "U/b.py", "L/a/b.py", "S/b.py", "roles/a/b.yml")]
    assert without_a_row(new, [*ROWS, (catch_all, "services")]) == new


def test_the_files_of_a_verb_select_a_test_that_types_it_and_fits_into_the_time():
    seconds = durations.recorded()
    texts = {file: commands_in(file) for file in FILES if choose([file], seconds, MINUTES * 60)}
    missed = {}
    for verb in (verb for verbs in GROUPS.values() for verb in verbs):
        typed = re.compile(rf'(?<!/)swarm(ctl)?( |\(f?"){verb}\b')
        typing = {file for file, text in texts.items() if typed.search(text)}
        missed |= {
            path: " ".join(map(name_of, typing)) for path in files_of(verb) if typing and not covering(path, typing)
        }
    assert not missed, missed
    assert expanded("L/operations/stack_rollback.py") in files_of("rollback")


@pytest.mark.parametrize("path", ["L/deploy/rollback.py", "L/deploy/kept.py", "S/project/rollback.py"])
def test_a_change_of_the_rollback_runs_rollbacks(path):
    chosen = choose(covering(expanded(path), FILES), durations.recorded(), MINUTES * 60)
    assert {"project_verbs", "merged_folders"} <= set(map(name_of, chosen))


def test_a_source_a_helper_and_a_test_file_are_covered_and_a_page_is_not():
    paths = ["agent/swarm_agent/dataplane/dns/zones.py", "tests/support/knot.py", "tests/lab/test_pki.py", "README.md"]
    found = [set(map(name_of, covering(path, FILES))) for path in paths]
    assert found == [{"dns"}, {"acme", "acme_dns", "acme_dns_cache"}, {"pki"}, set()]


def test_the_shortest_files_run_until_the_time_is_used():
    seconds = {"long": 500, "short": 100, "middle": 300, "unrelated": 1}
    assert choose(["long", "short", "middle"], seconds, 899 / USUAL_LABS) == ["short", "middle"]
    assert choose(["long", "short", "middle"], seconds, 900 / USUAL_LABS) == ["short", "middle", "long"]
