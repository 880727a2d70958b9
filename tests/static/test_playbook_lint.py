"""The playbooks, the roles and the collection's documentation pass their linters."""

import pytest

from tests.support.labkit import ROOT, run


@pytest.mark.timeout(3600)
def test_the_linters_find_nothing():
    done = run(["nice", "make", "lint-ansible"], cwd=ROOT, timeout=3600, check=False)
    assert done.code == 0, str(done)
