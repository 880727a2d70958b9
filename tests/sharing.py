"""A pytest plugin for tests that share a file's fixtures, such as a cluster. No test gets another one's damage.

- After a failed test, and after a test with the marker `ends_lab`, the next test gets new fixtures.
- A file with the marker `story` is one long test, and its tests are the steps. A step runs only after all earlier ones.
- `--backwards` reverses the tests of all other files. It finds a test that needs what an earlier one has left.
"""

from __future__ import annotations

import itertools
from collections.abc import Generator

import pytest

FAILED = pytest.StashKey[bool]()  # of a test
STEPS = pytest.StashKey[dict[str, bool]]()  # of a story's file: whether each step that has run went well


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--backwards", action="store_true", help="reverse the tests of each file that is not a story")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Function]) -> None:
    if not config.getoption("--backwards"):
        return
    files = [list(tests) for _, tests in itertools.groupby(items, key=lambda item: item.path)]
    items.clear()
    for tests in files:
        items.extend(tests if tests[0].get_closest_marker("story") else reversed(tests))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Function) -> None:
    if not item.get_closest_marker("story"):
        return
    names = [name for name in vars(item.module) if name.startswith("test_")]
    earlier, steps = names[: names.index(item.originalname)], _steps(item)
    for name in earlier:
        if name not in steps:
            pytest.fail(f"this test is a step of a story, and needs the step {name}: run the whole file", pytrace=False)
        if not steps[name]:
            pytest.skip(f"the earlier step {name} has failed")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Function) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if item.get_closest_marker("story"):
        steps = _steps(item)
        steps[item.originalname] = steps.get(item.originalname, True) and not report.failed
    elif report.failed and report.when == "call":
        item.stash[FAILED] = True
    return report


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Function) -> Generator[None, None, None]:
    try:
        return (yield)
    finally:
        if item.stash.get(FAILED, False) or item.get_closest_marker("ends_lab"):
            item.session._setupstate.teardown_exact(None)  # pytest has no public way to end a fixture early


def _steps(item: pytest.Function) -> dict[str, bool]:
    return item.getparent(pytest.Module).stash.setdefault(STEPS, {})
