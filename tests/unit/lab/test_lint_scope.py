"""Labs write and remove ignored files while ansible-lint runs, and ansible-lint fails at a file that has vanished."""

import shutil
import subprocess
import sys

import yaml

from tests.support.checked_out import ROOT

# An import of ansible-lint would change Ansible for the other tests of this process.
LIST_FILES = """
import pathlib, sys
from ansiblelint.file_utils import get_all_files
print(*get_all_files(pathlib.Path(), exclude_paths=sys.argv[1:]))
"""


def test_ansible_lint_reads_no_file_that_git_ignores(tmp_path):
    shutil.copy(ROOT / ".gitignore", tmp_path)
    patterns = [line for line in (ROOT / ".gitignore").read_text().splitlines() if not line.startswith(("!", "#"))]
    ignored = [pattern.replace("*", "x") + ("x.yml" if pattern.endswith("/") else "") for pattern in patterns]
    for name in (*ignored, "web/node_modules/x.yml", "inventories/three-nodes.yml"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    excluded = yaml.safe_load((ROOT / ".ansible-lint").read_text())["exclude_paths"]
    listed = subprocess.check_output([sys.executable, "-c", LIST_FILES, *excluded], cwd=tmp_path, text=True)
    assert listed.split() == [".gitignore", "inventories/three-nodes.yml"]
