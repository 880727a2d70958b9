"""A result of the release tests belongs to the files that it has tested."""

import pytest

from tests.release_parts import SHARES, resume, version
from tests.support.checked_out import git

PAGE = "Some words.\n\n```console\n$ swarm deploy\n```\n"


@pytest.fixture
def checkout(tmp_path):
    git("init", root=tmp_path)
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs" / "page.md").write_text(PAGE)
    (tmp_path / "code.py").write_text("one")
    return tmp_path


@pytest.mark.parametrize(
    ("name", "text", "reopens"),
    [
        ("docs/page.md", PAGE.replace("Some", "Other"), False),
        ("CHANGELOG.md", "A new page.", False),
        ("docs/page.md", PAGE.replace("deploy", "up"), True),
        ("code.py", "two", True),
        ("test_new.py", "", True),
    ],
)
def test_only_code_and_the_manuals_commands_reopen_the_parts(checkout, name, text, reopens):
    before = version(checkout)
    (checkout / name).write_text(text)
    assert (version(checkout) != before) == reopens


def test_a_commit_reopens_nothing(checkout):
    before = version(checkout)
    git("add", "--all", root=checkout)
    git("-c", "user.name=Test", "-c", "user.email=test@example.com", "commit", "--message=All", root=checkout)
    assert version(checkout) == before


def test_a_part_runs_again_only_after_a_failure_or_a_change(tmp_path):
    ran = []
    for now in ("one", "one", "two"):
        passed = resume("ab", lambda now=now: now, tmp_path / "passed", lambda part: ran.append(part) or part == "a")
    assert (ran, passed) == ([*"ab", "b", *"ab"], {"a": "two"})


def test_a_part_does_not_count_if_the_files_change_while_it_runs(tmp_path):
    assert resume("a", iter(["one", "two"]).__next__, tmp_path / "passed", lambda _: True) == {}


def test_all_shares_count_as_the_whole_suite(tmp_path):
    *most, last = SHARES
    assert "test-deep" not in resume(most, lambda: "one", tmp_path / "passed", lambda _: True)
    assert resume([last], lambda: "one", tmp_path / "passed", lambda _: True)["test-deep"] == "one"
