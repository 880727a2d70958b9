#!/usr/bin/env python3
"""Builds the files of a release for a version tag (`make release-files TAG=v0.10.0`).

`dist/release/` gets the wheel, the collection's tarball, the bill of materials and `SHA256SUMS`. `dist/notes.md` gets
the release's section of the changelog. .github/workflows/publish.yml publishes them.
"""

from __future__ import annotations

import argparse
import hashlib
import re
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path

import yaml

ROOT = Path(__file__).resolve().parents[1]
BILL = "sbom.cdx.json"


def check_tag(tag: str, root: Path) -> str:
    """Return the version of a tag. Raises ValueError unless the sources have that version."""
    if not re.fullmatch(r"v[0-9]+\.[0-9]+\.[0-9]+", tag):
        raise ValueError(f"{tag!r} is not a version tag, such as v0.10.0")
    [of_agent] = re.findall(r'__version__ = "(.*)"', (root / "agent/swarm_agent/__init__.py").read_text())
    of_collection = yaml.safe_load((root / "collections/swarm/cluster/galaxy.yml").read_text())["version"]
    if {of_agent, of_collection} != {tag[1:]}:
        raise ValueError(
            f"the tag is {tag}, but the agent has the version {of_agent} and the collection {of_collection}"
        )
    return tag[1:]


def extract_notes(changelog: str, version: str) -> str:
    """Return a release's section of the changelog. Raises ValueError."""
    found = re.search(rf"^## {re.escape(version)} \(.*?\)\n(.*?)(?=^## |\Z)", changelog, re.MULTILINE | re.DOTALL)
    if not found:
        raise ValueError(f"CHANGELOG.md has no section '## {version} (DATE)'")
    # On the release's page, a relative link would lead nowhere.
    return re.sub(r"\[([^\]]+)\]\((?![a-z]+:)[^)]+\)", r"\1", found[1]).strip() + "\n"


def build_files(folder: Path, version: str, package_options: list[str]) -> None:
    """Fill an empty folder with the files to publish."""
    wheel = [sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", "--wheel-dir", str(folder), str(ROOT)]
    subprocess.run(wheel, check=True)
    package = [sys.executable, str(ROOT / "collections" / "package.py"), "--output", str(folder), *package_options]
    subprocess.run(package, check=True)
    with tarfile.open(folder / f"swarm-cluster-{version}.tar.gz") as tarball:
        bill = tarball.extractfile(BILL)
        if bill is None:
            raise ValueError(f"{BILL} in the tarball is not a file")
        (folder / f"swarm-cluster-{version}.{BILL}").write_bytes(bill.read())
    sums = [f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}\n" for path in sorted(folder.iterdir())]
    (folder / "SHA256SUMS").write_text("".join(sums))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, epilog="Other options go to collections/package.py.")
    parser.add_argument("tag")
    parser.add_argument("--dist", type=Path, default=ROOT / "dist", help="folder for release/ and notes.md")
    arguments, package_options = parser.parse_known_args()
    folder = arguments.dist / "release"
    try:
        version = check_tag(arguments.tag, ROOT)
        notes = extract_notes((ROOT / "CHANGELOG.md").read_text(), version)
        shutil.rmtree(folder, ignore_errors=True)  # an earlier version's files must not be published
        folder.mkdir(parents=True)
        build_files(folder, version, package_options)
    except ValueError as error:
        raise SystemExit(f"cannot build the release: {error}") from None
    (arguments.dist / "notes.md").write_text(notes)


if __name__ == "__main__":
    main()
