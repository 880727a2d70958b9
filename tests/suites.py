"""Assigns each test to one suite. A suite answers one question, and no test is in two.

`pytest --suite NAME` runs one suite. The first row of `ROWS` that matches a test decides. A new test needs no row: a
unit test is in `check`, a simulation in `test`, and a test with hosts or engines in `deep`.
"""

from __future__ import annotations

from collections.abc import Collection
from fnmatch import fnmatchcase

SUITES = {
    "check": "make check",  # Did I break the logic?
    "test": "make test",  # Does the product work?
    "deep": "make test-deep",  # May this land?
    "release": "make test-release",  # May this be released?
}
"""The suites from quick to slow, each with the command that runs it."""

ENGINE_FIXTURES = frozenset({"real_door", "real_swarm"})
"""Fixtures that give a unit test a real engine."""

ROWS = (
    # Other engines, and the lab itself.
    ("tests/beside/*", "release"),
    ("tests/engines/*", "release"),
    ("tests/operations/test_engine_upgrade.py", "release"),
    ("tests/lab/test_lab.py", "release"),
    # Each takes minutes, and CI has no time for them.
    ("tests/operations/test_first_hour.py", "release"),
    ("tests/operations/test_repairs.py", "release"),
    ("tests/lab/test_deploy.py", "release"),
    ("tests/lab/test_hostile_member.py", "release"),
    ("tests/lab/test_netcheck.py", "release"),
    ("tests/compat/test_community_docker.py", "release"),
    # These install Node.js and several clients.
    ("tests/compat/test_released_clients.py", "release"),
    ("tests/compat/test_page_build.py", "release"),
    # Unit tests that run whole playbooks or build packages.
    ("tests/unit/playbooks/*", "test"),
    ("tests/unit/collection/test_agent_archive.py", "test"),
    ("tests/unit/collection/test_package.py", "test"),
    ("tests/unit/collection/test_wheel.py", "test"),
    ("tests/unit/backups/test_restic.py", "deep"),  # downloads two releases of restic
    ("tests/unit/volumes/test_rounds.py", "deep"),  # downloads the oldest rsync
    # It downloads Pebble.
    ("tests/unit/routes/test_acme.py", "deep"),
    # Long runs on random input.
    ("tests/unit/api/test_fuzz_door.py", "test"),
    ("tests/unit/network/test_plan_properties.py", "test"),
    ("tests/unit/*", "check"),
    ("tests/sim/*", "test"),
    # The main journeys.
    ("tests/lab/test_story.py", "test"),
    ("tests/compat/test_tutorial.py", "test"),
    ("tests/compat/test_stack.py", "test"),
    ("tests/lab/test_failures.py", "test"),
    ("*", "deep"),
)


def suite_of(path: str, markers: Collection[str] = (), fixtures: Collection[str] = ()) -> str:
    """Return the suite of a test, from its file's path in the checkout and the names of its markers and fixtures."""
    if "release" in markers:
        return "release"
    suite = next(suite for pattern, suite in ROWS if fnmatchcase(path, pattern))
    return "test" if suite == "check" and not ENGINE_FIXTURES.isdisjoint(fixtures) else suite
