"""The collection's tarball from `make dist`: it is complete, has a bill of materials, and is verified on use."""

from __future__ import annotations

import json
import re
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator

ROOT = Path(__file__).resolve().parents[3]
VERSION = f"{sys.version_info.major}.{sys.version_info.minor}"


@pytest.fixture(scope="module")
def tree(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build the tarball for one kind of host and extract it."""
    folder = tmp_path_factory.mktemp("dist")
    command = [
        sys.executable,
        "collections/package.py",
        "--output",
        str(folder),
        "--python",
        VERSION,
        "--machine",
        "x86_64",
    ]
    tarball = subprocess.run(command, cwd=ROOT, check=True, capture_output=True, text=True).stdout.strip()
    with tarfile.open(tarball) as tar:
        tar.extraction_filter = getattr(tarfile, "data_filter", None)  # Python 3.11.2 has no filters
        tar.extractall(folder / "tree")
    return folder / "tree"


def agent_for(tree: Path, python: str) -> subprocess.CompletedProcess[str]:
    """Run the command that the role `agent` runs on the controller."""
    command = [sys.executable, str(tree / "agent" / "package.py"), "--python", python, "--machine", "x86_64"]
    return subprocess.run(command, capture_output=True, text=True)


def code_in(folder: Path) -> set[Path]:
    """The Python and YAML files below a folder."""
    return {path.relative_to(folder) for path in folder.rglob("*") if path.suffix in (".py", ".yml")}


def test_the_tarball_has_all_plugins_and_playbooks(tree: Path) -> None:
    assert code_in(tree / "plugins") == code_in(ROOT / "collections/swarm/cluster/plugins")
    assert code_in(tree / "playbooks") == code_in(ROOT / "playbooks") - {Path("lab.yml"), Path("demo.yml")}


def test_the_tarball_is_complete_and_has_no_lab_files(tree: Path) -> None:
    for needed in (
        "playbooks/site.yml",
        "roles/agent/tasks/main.yml",
        "monitoring/alerts.yml",
        "plugins/modules/swarm_service.py",
        "LICENSES",
        "CHANGELOG.md",
    ):
        assert (tree / needed).exists(), needed
    assert not [path for path in tree.rglob("*lab*") if re.search(r"(?<![a-z])lab(?!el)", path.name)]
    about = json.loads((tree / "MANIFEST.json").read_text())["collection_info"]
    assert "example" not in json.dumps(about)


def test_the_bill_of_materials_is_valid_and_names_every_pinned_package(tree: Path) -> None:
    text = (tree / "sbom.cdx.json").read_text()
    assert JsonStrictValidator(SchemaVersion.V1_6).validate_str(text) is None
    parts = {part["purl"].rpartition("/")[2].split("@")[0]: part for part in json.loads(text)["components"]}
    assert {"aiohttp", "msgspec", "cryptography", "dnslib", "rich", "preact"} <= set(parts)
    assert [name for name, part in parts.items() if not part.get("licenses")] == []


def test_the_role_uses_the_bundled_archive(tree: Path) -> None:
    answer = json.loads(agent_for(tree, VERSION).stdout)
    assert Path(answer["archive"]).parent == tree / "agent" and not answer["changed"]


def test_a_python_without_an_archive_is_rejected_with_advice(tree: Path) -> None:
    refused = agent_for(tree, "3.99")
    assert (
        refused.returncode != 0
        and "no agent" in refused.stderr
        and "Python 3.99" in refused.stderr
        and "swarm_agent_archive" in refused.stderr
    )


def test_a_damaged_archive_is_refused(tree: Path) -> None:
    [archive] = (tree / "agent").glob("*.tar.gz")
    whole = archive.read_bytes()
    archive.write_bytes(whole[:-1])
    try:
        refused = agent_for(tree, VERSION)
    finally:
        archive.write_bytes(whole)
    assert refused.returncode != 0 and "Install the collection again" in refused.stderr


def test_the_agents_archive_has_all_that_its_programs_import(tree: Path, tmp_path: Path) -> None:
    subprocess.run(["tar", "-xf", json.loads(agent_for(tree, VERSION).stdout)["archive"], "-C", tmp_path], check=True)
    for name in ("swarm-agent", "swarmctl"):
        program = f"import importlib.metadata as m; m.distribution('swarm-agent').entry_points['{name}'].load()()"
        printed = subprocess.check_output([sys.executable, "-ES", "-c", program, "--help"], cwd=tmp_path, text=True)
        assert printed.startswith(f"usage: {name}")
