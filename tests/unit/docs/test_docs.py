"""Checks the docs: commands name what exists, every link resolves, and the reference is up to date."""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from swarm_cli.main import parser as swarm_parser
from swarm_cli.swarmctl import build_parser
from tests.compat.clients import CLIENTS, DOCKER_PY
from tests.docs_commands import PAGES, ROOT, Command, commands


@pytest.fixture(scope="module")
def parsers():
    return {"swarm": swarm_parser(), "swarmctl": build_parser()}


@pytest.mark.parametrize(
    "command",
    [item for item in commands() if "ansible-playbook" in item.text],
    ids=lambda command: f"{command.page}: {command.text}",
)
def test_playbooks_and_their_variables_exist(command: Command) -> None:
    text = re.sub(r" swarm\.cluster\.(\w+)", r" playbooks/\1.yml", command.text)
    playbook = re.search(r"\S+\.yml(?= |$)(?<!mine\.yml)(?<!lab\.yml)(?<!/inventory\.yml)", text)
    assert playbook and (ROOT / playbook.group()).exists()
    tasks = [*(ROOT / "playbooks").rglob("*.yml"), *(ROOT / "roles").rglob("*.yml"), ROOT / "site.yml"]
    known = "\n".join(path.read_text() for path in tasks)
    for variable in re.findall(r'-e (?:\'\{")?(\w+)', command.text):
        assert re.search(rf"\b{variable}\b", known), variable


@pytest.mark.parametrize(
    "command",
    [item for item in commands() if item.text.startswith(("swarmctl ", "swarm "))],
    ids=lambda command: f"{command.page}: {command.text}",
)
def test_the_programs_accept_their_documented_commands(command: Command, parsers) -> None:
    parser = parsers[command.text.split()[0]]
    try:
        parser.parse_args(shlex.split(re.split(r" [|>] ", command.text)[0])[1:])
    except SystemExit as end:
        if end.code:  # --help and --version end with 0
            pytest.fail(f"{parser.prog} refuses these arguments")


def links(page: Path) -> list[tuple[Path, str]]:
    """Return the files that a page links to, each with its anchor or an empty string."""
    found = re.findall(r"\]\((?!https?:)([^)#]*)#?([^)]*)\)", page.read_text())
    return [((page.parent / target).resolve() if target else page, anchor) for target, anchor in found]


def anchors(page: Path) -> set[str]:
    """Return the anchors that GitHub generates for the headings."""
    headings = re.findall(r"^#+ (.*)$", page.read_text(), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_links_resolve(page: Path) -> None:
    for target, anchor in links(page):
        assert target.exists(), target
        assert not anchor or anchor in anchors(target), f"{target.name} has no heading #{anchor}"


def test_the_navigation_has_every_page() -> None:
    listed = re.findall(r"[\w/-]+\.md$", (ROOT / "mkdocs.yml").read_text(), re.MULTILINE)
    assert sorted(ROOT / "docs" / name for name in listed) == sorted((ROOT / "docs").rglob("*.md"))


@pytest.mark.parametrize("page", sorted((ROOT / "docs" / "design").glob("*.md")), ids=lambda page: page.name)
def test_files_that_a_design_page_names_exist(page: Path) -> None:
    tracked = subprocess.run(["git", "ls-files"], cwd=ROOT, capture_output=True, text=True, check=True).stdout.split()
    named = re.findall(r"`([\w./-]+\.py)`", page.read_text())
    assert [name for name in named if not any(f"/{path}".endswith(f"/{name}") for path in tracked)] == []


def test_the_module_reference_is_current() -> None:
    done = subprocess.run([sys.executable, str(ROOT / "docs" / "module_reference.py"), "--check"], check=False)
    assert done.returncode == 0, "write it anew: make reference"


def test_the_clients_types_are_those_of_the_agents_structs():
    done = subprocess.run([sys.executable, str(ROOT / "docs" / "client_types.py"), "--check"], check=False)
    assert done.returncode == 0, "write them anew: make reference"


def test_the_references_of_commands_and_settings_are_current() -> None:
    done = subprocess.run([sys.executable, str(ROOT / "docs" / "commands.py"), "--check"], check=False)
    assert done.returncode == 0, "write them anew: make reference"


def test_the_reference_of_labels_is_current_and_has_the_labels_of_the_code():
    done = subprocess.run([sys.executable, str(ROOT / "docs" / "labels.py"), "--check"], check=False)
    assert done.returncode == 0, "write it anew: make reference"
    sources = ("agent/swarm_agent", "collections/swarm/cluster/plugins/module_utils", "client")
    code = "".join(file.read_text() for folder in sources for file in (ROOT / folder).rglob("*.py"))
    used = set(re.findall(r'(?<!getLogger\()"(swarm(?:\.[a-z_]+)+)"', code))
    first_cells = " ".join(re.findall(r"^\|(.*?)\|", (ROOT / "docs/reference/labels.md").read_text(), re.MULTILINE))
    assert set(re.findall(r"`([a-z_.]+)`", first_cells)) == used


def test_the_table_of_clients_lists_the_tested_versions() -> None:
    text = (ROOT / "docs" / "reference" / "compatibility.md").read_text()
    table = text.partition("| Client | Version |\n| --- | --- |\n")[2].partition("\n\n")[0]
    assert table.splitlines() == [f"| {client.name} | {client.version} |" for client in CLIENTS]
    assert f'"docker=={DOCKER_PY.version}"' in (ROOT / "pyproject.toml").read_text(), "unit tests use another docker-py"


def test_targets_of_make() -> None:
    text = (ROOT / "Makefile").read_text()
    named = {word for page in PAGES for word in re.findall(r"`make ([a-z-]+)", page.read_text())}
    named |= {item.text.split()[1] for item in commands() if item.text.startswith("make ")}
    assert named and [name for name in sorted(named) if not re.search(rf"^{name}:", text, re.MULTILINE)] == []


def test_the_sample_inventory_names_settings_that_exist() -> None:
    text = (ROOT / "inventories" / "three-nodes.yml").read_text()
    hosts = yaml.safe_load(text)["all"]["children"]
    assert [*hosts["managers"]["hosts"], *hosts["workers"]["hosts"]] == ["node1", "node2", "node3"]
    known = yaml.safe_load((ROOT / "roles" / "swarm" / "defaults" / "main.yml").read_text())
    assert set(re.findall(r"# (swarm_\w+):", text)) <= set(known)
