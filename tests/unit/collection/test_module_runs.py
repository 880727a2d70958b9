"""Modules share the tests' process, but each run must act as if it had its own."""

import subprocess
import sys
from types import SimpleNamespace

import ansible.utils.display  # noqa: F401  (the controller's code, which prints each warning only once)
import pytest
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


@pytest.mark.parametrize("name", ["swarm_host_facts", "swarm_export_info"])
def test_a_module_for_hosts_without_an_agent_imports_no_new_names_of_python_3_11(name):
    """Preflight must say that a Python is too old, and the Docker Swarm to adopt may run on Ubuntu 22.04."""
    program = (
        "import ansible.module_utils.basic, datetime, enum, http.client, sys, types, typing;"
        "older = sys.modules['typing'] = types.ModuleType('typing'); vars(older).update(vars(typing));"  # it uses them
        "del datetime.UTC, enum.StrEnum, older.NotRequired;"
        f"import ansible_collections.swarm.cluster.plugins.modules.{name}"
    )
    subprocess.run([sys.executable, "-c", program], check=True)
