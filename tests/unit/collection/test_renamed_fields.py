"""If the agent renames a field, mypy names the client's lines that read it."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
RENAMES = [  # the agent's file, its struct, a field, its key, and a file that reads the key with get() or []
    ("model/specs.py", "TaskSpec", "force_update", "ForceUpdate", "deploy/rollback.py"),
    ("model/routing/route_api.py", "RouteStatus", "service_name", "ServiceName", "deploy/rollout/reports.py"),
    ("model/stack/deployments.py", "Deployment", "restores", "Restores", "resources/origins.py"),
]


def test_mypy_names_each_line_that_reads_a_renamed_field(tmp_path):
    for folder in ("agent/swarm_agent", "client/swarm_client"):
        shutil.copytree(ROOT / folder, tmp_path / folder, ignore=shutil.ignore_patterns("__pycache__", "static"))
    for file in ("docs/client_types.py", "collections/mypy.ini", "tests/mypy_keys.py"):
        (tmp_path / file).parent.mkdir(exist_ok=True)
        shutil.copy(ROOT / file, tmp_path / file)
    for file, struct, field, _key, _reader in RENAMES:
        path = tmp_path / "agent/swarm_agent" / file
        path.write_text(re.sub(rf"(?s)(class {struct}\(.*?\n    ){field}:", r"\1renamed:", path.read_text(), count=1))

    def run(*arguments):
        environment = {**os.environ, "PYTHONPATH": "agent:client"}
        return subprocess.run(
            [sys.executable, *arguments], cwd=tmp_path, env=environment, capture_output=True, text=True
        )

    assert run("docs/client_types.py", "--check").returncode == 1
    assert run("docs/client_types.py").returncode == 0
    errors = run("-m", "mypy", "--config-file", "collections/mypy.ini", "client/swarm_client").stdout
    for _file, struct, _field, key, reader in RENAMES:
        assert re.search(rf'{reader}:\d+: error: TypedDict "{struct}" has no key "{key}"', errors), errors
