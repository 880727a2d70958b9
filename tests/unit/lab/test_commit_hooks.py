"""A hook of pre-commit runs whenever a commit changes a file that its check reads."""

import re

import pytest
import yaml

from tests.support.checked_out import ROOT, git

[REPOSITORY] = yaml.safe_load((ROOT / ".pre-commit-config.yaml").read_text())["repos"]
PATTERNS = {hook["id"]: hook["files"] for hook in REPOSITORY["hooks"] if "files" in hook}
AGENT, COMMAND = "agent/swarm_agent/", "client/swarm_cli/"
PLUGINS = "collections/swarm/cluster/plugins/"
READ = {
    "mypy": ("pyproject.toml", AGENT, f"{PLUGINS}module_utils/swarm_client/"),  # the agent imports the library
    "mypy-collections": ("collections/mypy.ini", AGENT, COMMAND, "collections/swarm/"),
    "lint-imports": ("pyproject.toml", AGENT, COMMAND, PLUGINS),
}


@pytest.mark.parametrize("hook", PATTERNS)
def test_a_hook_matches_the_settings_and_the_sources_of_its_check(hook):
    settings, *folders = READ[hook]
    paths = git("ls-files").splitlines()
    sources = {path for path in paths if path.startswith(tuple(folders)) and path.endswith((".py", ".pyi"))}
    assert all((ROOT / folder).is_dir() for folder in folders)
    assert {path for path in paths if re.search(PATTERNS[hook], path)} == {settings, *sources}
