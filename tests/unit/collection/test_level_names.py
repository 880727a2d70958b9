"""Clients know feature levels by the names of one table, which agrees with the agent."""

import ast
import re
from pathlib import Path

import pytest

from swarm_agent.model import levels as agent
from swarm_client.rules import levels

ROOT = Path(__file__).parents[3]
FOLDERS = ("client/swarm_cli", "collections/swarm/cluster/plugins")
FEATURES = {name: level for name, level in vars(levels).items() if name.isupper() and name != "RELEASES"}
LEVEL = re.compile(r"""(^|[._"'])(level|LEVEL)(_OF_\w+)?($|["']\]$|\()|\[.(Cluster|Agent).\]$""")
CALLS = ("require_release", "Label", "_make_rows", "_make_internal_rows")


def is_number(node):
    return isinstance(node, ast.Constant) and type(node.value) is int and node.value > 0


def list_numbered_levels(source):
    """The lines that assign, compare or pass a level as a number."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Call):
            parts = [*node.args, *(it.value for it in node.keywords)]
            is_level = ast.unparse(node.func).rpartition(".")[2] in CALLS
        elif isinstance(node, (ast.Assign, ast.AnnAssign, ast.Compare)):
            children = ast.iter_child_nodes(node)
            parts = [it for child in children for it in (child.elts if isinstance(child, ast.Tuple) else [child])]
            is_level = any(map(is_number, parts)) and any(LEVEL.search(ast.unparse(it)) for it in parts)
        else:
            continue
        if is_level and any(map(is_number, parts)):
            yield node.lineno


def test_the_table_has_the_agents_levels():
    releases = {level: name[1:].replace("_", ".") for name, level in vars(agent).items() if name.startswith("V0_")}
    assert releases == {level: release for level, release in levels.RELEASES.items() if level > levels.OLDEST}
    assert max(levels.RELEASES) == agent.CURRENT
    assert set(FEATURES.values()) <= {levels.OLDEST, *releases}


@pytest.mark.parametrize(
    "line",
    [
        "LEVEL = 4",
        "NAME, NEW_LEVEL = 'a', 7",
        "level: int = 4",
        "state.level >= 5",
        "read_feature_level(client) < 5",
        "node['feature_level'] < 5",
        "found['Cluster'] < 5",
        "require_release(client, 6, 'this')",
    ],
)
def test_a_numbered_level_is_found(line):
    assert list(list_numbered_levels(line)) == [1]


def test_only_the_table_has_numbers_and_each_name_is_used():
    sources = {path: path.read_text() for folder in FOLDERS for path in (ROOT / folder).rglob("*.py")}
    assert not [f"{path}:{line}" for path, text in sources.items() for line in list_numbered_levels(text)]
    assert {name for text in sources.values() for name in re.findall(r"\blevels\.([A-Z]\w+)", text)} == {
        *FEATURES,
        "RELEASES",
        "PATH",  # of api/levels.py
    }
