"""The playbooks, the roles and the collection's documentation pass their linters."""

import os

import pytest

from tests.support.labkit import ROOT, run


@pytest.mark.timeout(3600)
def test_ansible_lint_finds_nothing():
    done = run(["nice", "tests/ansible-lint"], cwd=ROOT, timeout=3600, check=False)
    assert done.code == 0, str(done)


@pytest.mark.timeout(3600)
def test_antsibull_docs_finds_nothing(monkeypatch):
    monkeypatch.setenv("PATH", str(ROOT / ".venv/bin"), prepend=os.pathsep)
    command = ["nice", "antsibull-docs", "lint-collection-docs", "--plugin-docs", "."]
    done = run(command, cwd=ROOT / "collections/swarm/cluster", timeout=3600, check=False)
    assert done.code == 0, str(done)
