"""SwarmModule with this environment's ansible-core. `tests/pythons` also has an older one."""

import json
import subprocess
import sys
from pathlib import Path

COLLECTIONS = Path(__file__).resolve().parents[3] / "collections"
MODULE = """
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_module import SwarmModule

module = SwarmModule(argument_spec={})
module.no_log_values.update({"", "unlock", "unlock-key"})
module.warn("tried unlock-key")
module.fail_json(msg="refused unlock-key")
"""


def test_a_secret_that_a_module_learns_is_masked_without_a_deprecation() -> None:
    arguments = json.dumps({"ANSIBLE_MODULE_ARGS": {}})
    command = [sys.executable, "-c", MODULE]
    output = subprocess.run(command, input=arguments, cwd=COLLECTIONS, stdout=subprocess.PIPE, text=True).stdout
    assert '"tried ********"' in output and '"refused ********"' in output
    assert "deprecations" not in json.loads(output)
