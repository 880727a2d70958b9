"""Modules share the tests' process, but each run must act as if it had its own."""

import sys
from types import SimpleNamespace

import ansible.utils.display  # noqa: F401  (the controller's code, which prints each warning only once)
from ansible.module_utils.basic import AnsibleModule

from tests.unit.collection.conftest import MODULES, run_module


def test_a_run_returns_all_of_its_warnings_and_none_of_an_earlier_run(monkeypatch):
    def main():
        module = AnsibleModule({"text": {}})
        module.warn(module.params["text"])
        module.exit_json()

    monkeypatch.setitem(sys.modules, f"{MODULES}.warning", SimpleNamespace(main=main))
    for text in ("first", "second", "first"):
        [warning] = run_module("warning", {"text": text}, check=False)["warnings"]
        assert text in str(warning)
