"""A test never gets the fixtures that another one has damaged, and a story stops at its first failure."""

import re
import subprocess
import sys

from tests.support.checked_out import ROOT

CLUSTER = """
import pytest

@pytest.fixture(scope="module")
def cluster():
    return []
"""
STORY = """
pytestmark = pytest.mark.story
def test_one(cluster): cluster.append(1)
def test_two(cluster): assert cluster == [2]
def test_three(cluster): pass
"""


def outcomes(folder, text, *options):
    (folder / "test_it.py").write_text(CLUSTER + text)
    command = [sys.executable, "-m", "pytest", "-v", "-p", "tests.sharing", folder, "--rootdir", folder, *options]
    variables = {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    output = subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True).stdout
    return re.findall(r"::test_\S+ ([A-Z]+)", output), output


def test_fixtures_are_shared_until_a_test_fails_or_ends_them(tmp_path):
    tests = """
def test_begins(cluster): cluster.append("shared")
def test_shares_and_fails(cluster): assert cluster != ["shared"]
@pytest.mark.ends_lab
def test_gets_new_ones_and_ends_them(cluster): assert not cluster; cluster.append("damage")
def test_gets_new_ones(cluster): assert not cluster
"""
    assert outcomes(tmp_path, tests)[0] == ["PASSED", "FAILED", "PASSED", "PASSED"]


def test_a_story_stops_at_a_failed_step(tmp_path):
    assert outcomes(tmp_path, STORY)[0] == ["PASSED", "FAILED", "SKIPPED"]


def test_backwards_finds_a_test_that_needs_an_earlier_one_and_keeps_a_story_in_order(tmp_path):
    tests = """
def test_leaves_something(cluster): cluster.append("leftover")
def test_needs_it(cluster): assert cluster
"""
    assert outcomes(tmp_path, tests, "--backwards")[0] == ["FAILED", "PASSED"]
    assert outcomes(tmp_path, STORY, "--backwards")[0] == ["PASSED", "FAILED", "SKIPPED"]


def test_a_step_alone_is_refused_with_the_step_that_it_needs(tmp_path):
    results, output = outcomes(tmp_path, STORY, "-k", "three")
    assert results == ["ERROR"] and "needs the step test_one" in output
