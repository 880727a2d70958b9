"""Lists the public names of a release. Programs use these names, so every later release must keep them.

    python -m tests.releases.names COMMIT     writes COMMIT.txt and samples/COMMIT.gz (stored_samples.py) here
    python -m tests.releases.names            prints the names of this checkout

Each line is a kind and a name, such as `option swarm.cluster.swarm_node labels`. The readers work on the files of any
release. tests/unit/test_public_names.py compares the lists with this checkout.
"""

from __future__ import annotations

import ast
import gzip
import json
import os
import re
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]

OPTIONAL = re.compile(r"(?<![\w.\]'])([a-z]\w*) (?:\| default\(|is defined|if q\()")
"""A variable that a template reads only if it is set."""
ASSIGNED = re.compile(r"register: (\w+)|set_fact:\n +(\w+):|vars:\n +(\w+): >-")
NOT_OURS = re.compile(r"ansible_\w+|item|first|last|list|length|omit")
LABEL = re.compile(r"(swarm|com\.docker\.[a-z]+)(\.[a-z_-]+)+")
METRIC = re.compile(r"(swarm|process)_[a-z_]+")
DEPENDENCIES = ".dependencies"  # in a release's tree: the packages that its agent needs
COMPOSED_METRICS = """
from swarm_agent.node import introspection, metrics
print(*metrics.gossip(dict.fromkeys(metrics._GOSSIP_HELP, 0)), *introspection.LoopLag().families(), sep="")
print(*(f"# TYPE swarm_manager_{kind}s_total" for kind in getattr(metrics, "COUNTED", ())))
"""
METHODS = ("GET", "HEAD", "POST", "PUT", "DELETE")


def files(tree: Path, *patterns: str) -> list[Path]:
    return sorted(path for pattern in patterns for path in tree.glob(pattern))


def syntax(paths: list[Path]) -> Iterator[ast.AST]:
    for path in paths:
        yield from ast.walk(ast.parse(path.read_text()))


def text_of(node: ast.AST) -> str:
    """The value of a string literal; "" for any other node."""
    return node.value if isinstance(node, ast.Constant) and isinstance(node.value, str) else ""


def variables(tree: Path) -> Iterator[str]:
    """The defaults of roles, and what playbooks and roles read if it is set."""
    for path in files(tree, "roles/*/defaults/main.yml"):
        yield from (f"variable {name}" for name in yaml.safe_load(path.read_text()))
    text = "".join(path.read_text() for path in files(tree, "playbooks/*.yml", "playbooks/tasks/*", "roles/*/*/*.yml"))
    assigned = {name for pair in ASSIGNED.findall(text) for name in pair}
    read = {*OPTIONAL.findall(text), *re.findall(r"(?<!# - )old_name: (\w+)", text)}
    yield from (f"variable {name}" for name in read - assigned if not NOT_OURS.fullmatch(name))


def playbooks(tree: Path) -> Iterator[str]:
    """Playbooks, their tags, and roles."""
    for path in files(tree, "site.yml", "playbooks/*.yml"):
        yield f"playbook {path.relative_to(tree)}"
        for listed in re.findall(r"tags: \[(.*)\]", path.read_text()):
            yield from (f"tag {path.name} {tag}" for tag in listed.split(", ") if tag not in ("always", "never"))
    yield from (f"role {path.parts[-3]}" for path in files(tree, "roles/*/tasks/main.yml"))


def fields(kind: str, owner: str, table: dict[str, Any] | None, parent: str = "") -> Iterator[str]:
    """Options or return values, with their aliases, choices and nested fields."""
    for key, about in (table or {}).items():
        for name in (f"{parent}{name}" for name in (key, *about.get("aliases", ()))):
            yield f"{kind} {owner} {name}"
            yield from (f"{kind} {owner} {name}={choice}" for choice in about.get("choices", ()))
            yield from fields(kind, owner, about.get("suboptions") or about.get("contains"), f"{name}.")


def plugins(tree: Path) -> Iterator[str]:
    """Modules, filters and other plugins, with the options and return values that `ansible-doc` shows."""
    environment = {**os.environ, "ANSIBLE_COLLECTIONS_PATH": str(tree / "collections")}
    for collection in files(tree, "collections/swarm/*"):
        command = [sys.executable, "-m", "ansible.cli.doc", "--metadata-dump", f"swarm.{collection.name}"]
        dump = subprocess.run(command, cwd=tree, env=environment, input="", capture_output=True, text=True, check=True)
        for kind, found in json.loads(dump.stdout)["all"].items():
            for name, about in found.items():
                if name.startswith("swarm."):
                    yield f"{kind} {name}"
                    yield from fields("option", name, about["doc"].get("options"))
                    yield from fields("return", name, about.get("return"))


def commands(tree: Path) -> Iterator[str]:
    """The programs of the tree's packages, with their commands, flags and choices."""
    scripts = {}
    for path in files(tree, "pyproject.toml", "agent/pyproject.toml"):
        scripts |= tomllib.loads(path.read_text())["project"].get("scripts", {})
    yield from run_in(tree, HERE / "parsers.py", json.dumps(scripts))


def run_in(tree: Path, *arguments: str | Path) -> list[str]:
    """Run Python with the tree's packages, and return the lines that it prints."""
    path = os.pathsep.join(
        str(tree / folder) for folder in ("agent", "client", "collections", "controller", DEPENDENCIES)
    )
    command = [sys.executable, *map(str, arguments)]
    environment = {**os.environ, "PYTHONPATH": path}
    return subprocess.check_output(command, cwd=tree, env=environment, text=True).splitlines()


def routes(tree: Path) -> Iterator[str]:
    """Each method that is followed by a path, in the files with route tables."""
    for node in syntax(
        files(tree, *(f"agent/swarm_agent/api/{name}.py" for name in ("calls", "routes", "local", "cluster")))
    ):
        parts = node.elts if isinstance(node, ast.Tuple) else node.args if isinstance(node, ast.Call) else []
        method, path, *_ = *map(text_of, parts), "", ""
        if method in METHODS and path.startswith("/"):
            yield f"route {method} {path}"


def labels(tree: Path) -> Iterator[str]:
    """Labels and driver options in the agent and the collection, and the environment variables of the commands."""
    sources = files(
        tree,
        "agent/swarm_agent/**/*.py",
        "client/swarm_cli/cluster/*.py",
        "collections/swarm/cluster/plugins/module_utils/**/*.py",
    )
    nodes = list(syntax(sources))
    calls = [node for node in nodes if isinstance(node, ast.Call) and getattr(node.func, "attr", "") == "getLogger"]
    loggers = {id(argument) for call in calls for argument in call.args}
    for text in (text_of(node) for node in nodes if id(node) not in loggers):
        if LABEL.fullmatch(text):
            yield f"label {text}"
        elif re.fullmatch(r"SWARM[A-Z]*_[A-Z_]+", text):
            yield f"environment {text}"


def settings(tree: Path) -> Iterator[str]:
    """The keys of agent.toml."""
    for node in syntax(files(tree, "agent/swarm_agent/node/settings.py", "agent/swarm_agent/identity/settings.py")):
        if isinstance(node, ast.ClassDef) and node.name == "Settings":
            yield from (f"setting {ast.unparse(row.target)}" for row in node.body if isinstance(row, ast.AnnAssign))


def metrics(tree: Path) -> Iterator[str]:
    """The names in the code, and those that the code composes."""
    sources = files(tree, *(f"agent/swarm_agent/node/{name}.py" for name in ("*metrics", "introspection", "loop_lag")))
    nodes = list(syntax(sources))
    names = {text for text in map(text_of, nodes) if METRIC.fullmatch(text) and not text.endswith("_")}
    names |= set(re.findall(r"# TYPE (\w+)", " ".join(run_in(tree, "-c", COMPOSED_METRICS))))
    yield from (f"metric {name}" for name in names)


def targets(tree: Path) -> Iterator[str]:
    """The Makefile's targets, except for the lanes that other targets run side by side."""
    for names in re.findall(r"^([a-z][a-z -]*):(?!=)", (tree / "Makefile").read_text(), re.MULTILINE):
        yield from (f"make {name}" for name in names.split() if not name.startswith("lane-"))


def stored_fields(tree: Path) -> Iterator[str]:
    """The fields and enum values in the raft log. Releases before 0.5 have no table of kinds, so they list none."""
    if (tree / "agent/swarm_agent/model/kinds.py").exists():
        yield from run_in(tree, HERE / "stored_fields.py")


def findings(tree: Path) -> Iterator[str]:
    """The kinds that users name in --allow, and read in results."""
    for path in files(tree, "collections/swarm/cluster/plugins/module_utils/**/*.py"):
        yield from (f"finding {name}" for name in re.findall(r' = Kind\(\s*"([\w-]+)",\s*Severity', path.read_text()))


READERS = (variables, playbooks, plugins, commands, labels, settings, targets, routes, metrics, stored_fields, findings)


def names_of(tree: Path) -> list[str]:
    return sorted({name for reader in READERS for name in reader(tree)})


def record(commit: str) -> Path:
    """Write the list and the samples of a commit, and return the list's path."""
    with tempfile.TemporaryDirectory() as folder:
        archive = subprocess.check_output(["git", "archive", commit], cwd=ROOT)
        subprocess.run(["tar", "--extract", "--directory", folder], input=archive, check=True)
        needed = tomllib.loads(Path(folder, "agent", "pyproject.toml").read_text())["project"]["dependencies"]
        install = [sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--target", DEPENDENCIES]
        subprocess.run([*install, *needed], cwd=folder, check=True)
        names = names_of(Path(folder))
        samples = run_in(Path(folder), HERE / "stored_samples.py")
    short = subprocess.check_output(["git", "rev-parse", "--short=8", commit], cwd=ROOT, text=True).strip()
    (HERE / "samples" / f"{short}.gz").write_bytes(gzip.compress("\n".join(samples).encode(), mtime=0))
    target = HERE / f"{short}.txt"
    target.write_text("\n".join(names) + "\n")
    return target


if __name__ == "__main__":
    print(*(map(record, sys.argv[1:]) if sys.argv[1:] else names_of(ROOT)), sep="\n")
