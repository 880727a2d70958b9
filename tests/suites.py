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
    "deep": "make test-deep",  # Does all the rest work?
}
"""The suites from quick to slow, each with the command that runs it."""

ENGINE_FIXTURES = frozenset({"real_door", "real_swarm"})
"""Fixtures that give a unit test a real engine."""

ROWS = (
    # Unit tests that run whole playbooks or build packages.
    ("tests/unit/playbooks/test_limits.py", "deep"),  # runs every playbook three times
    ("tests/unit/playbooks/*", "test"),
    ("tests/unit/collection/test_agent_archive.py", "test"),
    ("tests/unit/collection/test_env_modules.py", "test"),
    ("tests/unit/collection/test_module_plays.py", "deep"),
    ("tests/unit/collection/test_preview_plays.py", "deep"),
    ("tests/unit/collection/test_module_rules.py", "deep"),
    ("tests/unit/collection/test_package.py", "test"),
    ("tests/unit/collection/test_release_files.py", "test"),
    ("tests/unit/collection/test_wheel.py", "test"),
    ("tests/unit/collection/test_renamed_fields.py", "test"),  # runs mypy without a cache
    ("tests/unit/collection/test_builders.py", "test"),  # starts engines
    ("tests/unit/volumes/test_holder.py", "test"),  # starts an engine
    ("tests/unit/collection/test_moved_data.py", "deep"),  # starts an engine, and fills a disk
    # They download two releases of restic.
    ("tests/unit/backups/test_restic.py", "deep"),
    ("tests/unit/backups/scratch/test_backup_reads.py", "deep"),
    ("tests/unit/backups/scratch/test_real_proofs.py", "deep"),
    ("tests/unit/backups/test_cluster_repository.py", "deep"),
    ("tests/unit/backups/test_damage.py", "deep"),
    ("tests/unit/backups/test_offsite_copy.py", "deep"),
    ("tests/unit/backups/test_offsite_rights.py", "deep"),
    ("tests/unit/backups/test_search_hosts.py", "deep"),
    ("tests/unit/backups/test_ceph_rights.py", "deep"),  # downloads Ceph
    ("tests/unit/volumes/test_rounds.py", "deep"),  # downloads the oldest rsync
    ("tests/unit/collection/test_laptops.py", "deep"),  # asks the package index
    ("tests/unit/status/notifications/test_receivers.py", "test"),  # downloads ntfy
    # They download Pebble.
    ("tests/unit/routes/test_acme*.py", "deep"),
    # Long runs on random input.
    ("tests/unit/api/test_fuzz_door.py", "test"),
    ("tests/unit/network/test_plan_properties.py", "test"),
    ("tests/unit/*", "check"),
    ("tests/sim/*", "test"),
    # The README's main path.
    ("tests/lab/test_start.py", "test"),  # the first site, three hosts, and the loss of a host
    ("tests/compat/test_tutorial.py", "test"),  # the docker CLI
    ("tests/lab/test_encrypted_traffic.py", "test"),  # no clear text between hosts
    ("*", "deep"),
)


def suite_of(test: str, fixtures: Collection[str] = ()) -> str:
    """Return the suite of a test, from its id or its file's path in the checkout, and the names of its fixtures."""
    path = test.partition("::")[0]
    suite = next(suite for pattern, suite in ROWS if fnmatchcase(path, pattern))
    return "test" if suite == "check" and not ENGINE_FIXTURES.isdisjoint(fixtures) else suite


def suites_in(path: str, source: str) -> set[str]:
    """Return the suites that the tests of a file can be in. The file must name the engine's fixtures that it uses."""
    return {suite_of(path), suite_of(path, [name for name in ENGINE_FIXTURES if name in source])}
