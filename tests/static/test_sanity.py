"""The collection passes the sanity and unit tests of ansible-test."""

import os
import subprocess
from pathlib import Path

import pytest


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("kind", ["sanity", "units"])
def test_ansible_test_finds_nothing(kind):
    # ansible-test runs a pytest of its own.
    own = {name: value for name, value in os.environ.items() if not name.startswith(("PYTEST_", "PYTHONPATH"))}
    assert subprocess.run(["nice", Path(__file__).parents[1] / "ansible-test", kind], env=own).returncode == 0
