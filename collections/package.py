#!/usr/bin/env python3
"""Builds the collection swarm.cluster as one tarball that needs no clone and no package index (`make dist`).

The tarball holds the modules (`collections/swarm/cluster/`), playbooks, roles, Prometheus rules, and one agent archive
per supported Python and architecture. `agent/archives.json` lists the archives' checksums, and `sbom.cdx.json` lists
their contents (CycloneDX). After `ansible-galaxy collection install`, run `ansible-playbook swarm.cluster.site`.

The version comes from `galaxy.yml`. The links come from the git remote `origin`, if it is an https URL.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from importlib.metadata import Distribution, distributions
from pathlib import Path
from urllib.parse import quote

import yaml
from cyclonedx.factory.license import LicenseFactory
from cyclonedx.model.bom import Bom
from cyclonedx.model.component import Component, ComponentType
from cyclonedx.output.json import JsonV1Dot6
from packageurl import PackageURL

ROOT = Path(__file__).resolve().parents[1]
UNDECLARED = {"requests-unixsocket": "Apache-2.0"}  # licences that stand only in a package's LICENSE file
SOURCE = ROOT / "collections" / "swarm" / "cluster"
sys.path[:0] = [str(ROOT / "agent"), str(SOURCE / "plugins" / "module_utils")]

import package as agent  # noqa: E402
import supported  # noqa: E402

MACHINES = ("x86_64", "aarch64")
DEVELOPMENT_ONLY = ("roles/lab", "playbooks/lab.yml", "playbooks/demo.yml", "playbooks/roles")
"""Development files that the tarball omits."""


def tracked(folder: Path) -> list[Path]:
    """List a folder's files that git tracks or does not ignore, relative to the folder."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=True).stdout.split("\0")
    return sorted({Path(name) for name in names if name and (folder / name).is_file()})


def copy(source: Path, target: Path, without: Iterable[Path] = ()) -> None:
    """Copy a folder's tracked files, except those below `without`."""
    for name in tracked(source):
        if not any((source / name).is_relative_to(path) for path in without):
            (target / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(source / name, target / name)


def homepage() -> str:
    """Return the URL of the remote `origin` if it uses https, otherwise ""."""
    command = ["git", "remote", "get-url", "origin"]
    found = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False).stdout.strip()
    return found.removesuffix(".git") if found.startswith("https://") else ""


def write_metadata(target: Path) -> str:
    """Add the links to `galaxy.yml`; returns the version."""
    about = yaml.safe_load((SOURCE / "galaxy.yml").read_text())
    if link := homepage():
        about |= {
            "repository": link,
            "homepage": link,
            "documentation": f"{link}/tree/main/docs",
            "issues": f"{link}/issues",
        }
    (target / "galaxy.yml").write_text(yaml.safe_dump(about, sort_keys=False))
    return str(about["version"])


def add_agents(target: Path, cache: Path, pythons: Iterable[str], machines: Iterable[str]) -> None:
    """Build the agent's archives into `target`, with a list that `agent/package.py` reads on the controller."""
    target.mkdir(parents=True)
    shutil.copy(ROOT / "agent" / "package.py", target)
    listed = {}
    for python in pythons:
        for machine in machines:
            archive, _made = agent.build(cache, python, machine)
            shutil.copy(archive, target)
            digest = hashlib.sha256(archive.read_bytes()).hexdigest()
            listed[f"{python}/{machine}"] = {"archive": archive.name, "sha256": digest}
    (target / agent.SHIPPED).write_text(json.dumps(listed, indent=1) + "\n")


def component(found: Distribution) -> Component:
    """Describe one of the agent's Python packages for the bill of materials."""
    told = found.metadata
    name, version = told["Name"], told["Version"]
    classified = [text.split(" :: ")[-1] for text in told.get_all("Classifier", []) if text.startswith("License ::")]
    licence = told.get("License-Expression") or told.get("License") or " ".join(classified) or UNDECLARED.get(name)
    return Component(
        name=name,
        version=version,
        type=ComponentType.LIBRARY,
        purl=PackageURL("pypi", name=re.sub("[-_.]+", "-", name).lower(), version=version),
        licenses=[LicenseFactory().make_from_string(licence.splitlines()[0])] if licence else [],
    )


def web_components() -> list[Component]:
    """Describe the npm packages that the web page bundles."""
    packages = json.loads((ROOT / "web" / "package-lock.json").read_text())["packages"]
    return [
        Component(
            name=path.removeprefix("node_modules/"),
            version=about["version"],
            type=ComponentType.LIBRARY,
            purl=PackageURL.from_string(f"pkg:npm/{quote(path.removeprefix('node_modules/'))}@{about['version']}"),
            licenses=[LicenseFactory().make_from_string(about["license"])],
        )
        for path, about in packages.items()
        if path and not about.get("dev")
    ]


def bill_of_materials(version: str, dependencies: Path) -> str:
    """Return CycloneDX JSON that lists the packages in the agent's archives."""
    bom = Bom()
    bom.metadata.component = root = Component(name="swarm.cluster", version=version, type=ComponentType.APPLICATION)
    parts = [component(found) for found in distributions(path=[str(dependencies)])] + web_components()
    bom.components.update(parts)
    bom.register_dependency(root, parts)
    return JsonV1Dot6(bom).output_as_string(indent=1)


def build(output: Path, cache: Path, pythons: Iterable[str], machines: Iterable[str]) -> Path:
    """Build the tarball and return its path."""
    pythons, machines = list(pythons), list(machines)
    cache.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=cache) as scratch:
        tree = Path(scratch)
        copy(SOURCE, tree, [SOURCE / "tests"])
        for folder in ("playbooks", "roles", "monitoring"):
            copy(ROOT / folder, tree / folder, [ROOT / path for path in DEVELOPMENT_ONLY])
        add_agents(tree / "agent", cache, pythons, machines)
        for name in ("CHANGELOG.md", "SECURITY.md"):
            shutil.copy(ROOT / name, tree)
        version = write_metadata(tree)
        (tree / "sbom.cdx.json").write_text(
            bill_of_materials(version, agent.dependencies(cache, pythons[0], machines[0])) + "\n"
        )
        galaxy = Path(sys.executable).with_name("ansible-galaxy")
        command = [str(galaxy), "collection", "build", "--force", "--output-path", str(output.resolve()), str(tree)]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode:
            raise SystemExit(f"ansible-galaxy collection build failed:\n{done.stdout}{done.stderr}")
    return output / f"swarm-cluster-{version}.tar.gz"


def main() -> None:
    """Command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--output", type=Path, default=ROOT / "dist", help="folder of the tarball")
    parser.add_argument("--python", action="append", help="hosts' Python, MAJOR.MINOR; again for more (default: all)")
    parser.add_argument("--machine", action="append", help="hosts' architecture; again for more (default: all)")
    arguments = parser.parse_args()
    print(
        build(arguments.output, ROOT / ".cache", arguments.python or supported.PYTHONS, arguments.machine or MACHINES)
    )


if __name__ == "__main__":
    main()
