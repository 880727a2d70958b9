"""Records the public names of a release: those that its manual shows.

    python -m tests.releases.names COMMIT

This replaces public_names.txt, extends stored_fields.txt, and writes samples/COMMIT.gz (stored_samples.py). Each line
of public_names.txt is a kind and a name, such as `option swarm_node labels`. tests/unit/test_public_names.py looks for
these names in this checkout, with the same readers.
"""

from __future__ import annotations

import ast
import fnmatch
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

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
PUBLIC_NAMES = HERE / "public_names.txt"
STORED_FIELDS = HERE / "stored_fields.txt"

LABEL = re.compile(r"(swarm|com\.docker\.[a-z]+)(\.[a-z_-]+)+")
METRIC = re.compile(r"(swarm|process)_[a-z_]+")
DEPENDENCIES = ".dependencies"  # in a release's tree: the packages that its agent needs
COMPOSED_METRICS = """
from swarm_agent.node import metrics
print(*metrics.gossip(dict.fromkeys(metrics._GOSSIP_HELP, 0)), *metrics.LoopLag().families(), sep="")
print(*(f"# TYPE swarm_manager_{kind}s_total" for kind in metrics.COUNTED))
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
    """The variables of the reference."""
    page = (tree / "docs/ansible/variables.md").read_text()
    yield from (f"variable {name}" for name in re.findall(r"^\| `(\w+)` \|", page, re.MULTILINE))


def playbooks(tree: Path) -> Iterator[str]:
    """Playbooks and their tags."""
    for path in files(tree, "site.yml", "playbooks/*.yml"):
        yield f"playbook {path.relative_to(tree)}"
        for listed in re.findall(r"tags: \[(.*)\]", path.read_text()):
            yield from (f"tag {path.name} {tag}" for tag in listed.split(", ") if tag not in ("always", "never"))


def fields(kind: str, owner: str, table: dict[str, Any] | None, parent: str = "") -> Iterator[str]:
    """Options or return values, with their aliases, choices and nested fields."""
    for key, about in (table or {}).items():
        for name in (f"{parent}{name}" for name in (key, *about.get("aliases", ()))):
            yield f"{kind} {owner} {name}"
            yield from (f"{kind} {owner} {name}={choice}" for choice in about.get("choices", ()))
            yield from fields(kind, owner, about.get("suboptions") or about.get("contains"), f"{name}.")


def plugins(tree: Path) -> Iterator[str]:
    """Modules and other plugins, with their options and return values. The filters serve only the playbooks."""
    environment = {**os.environ, "ANSIBLE_COLLECTIONS_PATH": str(tree / "collections")}
    command = [sys.executable, "-m", "ansible.cli.doc", "--metadata-dump", "swarm.cluster"]
    dump = subprocess.run(command, cwd=tree, env=environment, input="", capture_output=True, text=True, check=True)
    for kind, found in json.loads(dump.stdout)["all"].items():
        for full_name, about in found.items():
            if kind != "filter" and full_name.startswith("swarm.cluster."):
                name = full_name.removeprefix("swarm.cluster.")
                yield f"plugin {kind} {name}"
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
    path = os.pathsep.join(str(tree / folder) for folder in ("agent", "client", "collections", DEPENDENCIES))
    command = [sys.executable, *map(str, arguments)]
    environment = {**os.environ, "PYTHONPATH": path}
    return subprocess.check_output(command, cwd=tree, env=environment, text=True).splitlines()


def routes(tree: Path) -> Iterator[str]:
    """Each method that is followed by a path in the table of calls."""
    for node in syntax(files(tree, "agent/swarm_agent/api/calls.py")):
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
    for node in syntax(files(tree, "agent/swarm_agent/identity/settings.py")):
        if isinstance(node, ast.ClassDef) and node.name == "Settings":
            yield from (f"setting {ast.unparse(row.target)}" for row in node.body if isinstance(row, ast.AnnAssign))


def metrics(tree: Path) -> Iterator[str]:
    """The names in the code, and those that the code composes."""
    sources = files(tree, *(f"agent/swarm_agent/node/{name}.py" for name in ("*metrics", "introspection")))
    nodes = list(syntax(sources))
    names = {text for text in map(text_of, nodes) if METRIC.fullmatch(text) and not text.endswith("_")}
    names |= set(re.findall(r"# TYPE (\w+)", " ".join(run_in(tree, "-c", COMPOSED_METRICS))))
    yield from (f"metric {name}" for name in names)


def targets(tree: Path) -> Iterator[str]:
    """The Makefile's targets."""
    for names in re.findall(r"^([a-z][a-z -]*):(?!=)", (tree / "Makefile").read_text(), re.MULTILINE):
        yield from (f"make {name}" for name in names.split())


def stored_fields(tree: Path) -> set[str]:
    """The fields and enum values in the raft log."""
    return set(run_in(tree, HERE / "stored_fields.py"))


def findings(tree: Path) -> Iterator[str]:
    """The kinds that users name in --allow, and read in results."""
    for path in files(tree, "collections/swarm/cluster/plugins/module_utils/**/*.py"):
        yield from (f"finding {name}" for name in re.findall(r' = Kind\(\s*"([\w-]+)",\s*Severity', path.read_text()))


READERS = (variables, playbooks, plugins, commands, labels, settings, targets, routes, metrics, findings)


class Manual:
    """The README and the pages in docs/."""

    def __init__(self, tree: Path) -> None:
        self._readme = (tree / "README.md").read_text()
        self._text = self._readme + "".join(path.read_text() for path in files(tree, "docs/**/*.md"))
        self._words = {*re.findall(r"[\w-]+", self._text), *re.findall(r"[\w./-]*\w", self._text)}
        self._metric_patterns = re.findall(r"`(swarm_\w+\*\w*)`", self._text)

    def shows(self, line: str) -> bool:
        """Return whether the manual shows a name that a reader has found."""
        match line.split():
            case ["make", target]:
                return bool(re.search(rf"make {target}(?![\w-])", self._readme))
            case ["playbook", path]:
                return bool({path, Path(path).name, f"swarm.cluster.{Path(path).stem}"} & self._words)
            case ["tag", _, tag]:
                return f"--tags {tag}" in self._text
            case ["route", method, path]:  # Docker's manual describes the other routes
                return (
                    not path.startswith("/swarm-agent/") or f"`{method} {path.replace('{id}', 'TERM')}`" in self._text
                )
            case ["metric", name]:
                return name in self._words or any(fnmatch.fnmatch(name, pattern) for pattern in self._metric_patterns)
            case ["command", *command]:
                return self._shows_command(command)
            case ["argument", *command, argument]:
                return self._shows_command(command) and self._words.issuperset(argument.split("="))
            case ["option" | "return", _, path]:
                return self._words.issuperset(re.split("[.=]", path))
            case _:
                return line.split()[-1] in self._words

    def _shows_command(self, words: list[str]) -> bool:
        """The page of `swarmctl` leaves most of its commands to the page of `swarm`."""
        return any(" ".join([program, *words[1:]]) in self._text for program in (words[0], "swarm"))


def write_lines(path: Path, lines: set[str]) -> None:
    path.write_text("".join(f"{line}\n" for line in sorted(lines)))


def record(commit: str) -> None:
    """Write the names and the samples of a commit."""
    with tempfile.TemporaryDirectory() as folder:
        tree = Path(folder)
        archive = subprocess.check_output(["git", "archive", commit], cwd=ROOT)
        subprocess.run(["tar", "--extract"], cwd=tree, input=archive, check=True)
        needed = tomllib.loads((tree / "agent/pyproject.toml").read_text())["project"]["dependencies"]
        install = [sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--target", DEPENDENCIES]
        subprocess.run([*install, *needed], cwd=tree, check=True)
        manual = Manual(tree)
        write_lines(PUBLIC_NAMES, {line for reader in READERS for line in reader(tree) if manual.shows(line)})
        write_lines(STORED_FIELDS, stored_fields(tree).union(STORED_FIELDS.read_text().splitlines()))
        samples = run_in(tree, HERE / "stored_samples.py")
    short = subprocess.check_output(["git", "rev-parse", "--short=8", commit], cwd=ROOT, text=True).strip()
    (HERE / "samples" / f"{short}.gz").write_bytes(gzip.compress("\n".join(samples).encode(), mtime=0))


if __name__ == "__main__":
    record(sys.argv[1])
