"""A version tag gives the files of a release, and the manual installs the newest release."""

import json
import re
import runpy
import subprocess
import sys

import pytest

from swarm_agent import __version__
from tests.support.checked_out import ROOT

SCRIPT = ROOT / "collections" / "release_files.py"
CHANGELOG = (ROOT / "CHANGELOG.md").read_text()
NEWEST = re.search(r"^## ([0-9.]+) \(", CHANGELOG, re.MULTILINE)[1]


def build(tag, folder):
    python = f"{sys.version_info.major}.{sys.version_info.minor}"
    command = [sys.executable, SCRIPT, tag, "--dist", folder, "--python", python, "--machine", "x86_64"]
    return subprocess.run(command, capture_output=True, text=True)


def test_the_files_match_their_checksums(tmp_path):
    script = runpy.run_path(str(SCRIPT))
    python = f"{sys.version_info.major}.{sys.version_info.minor}"
    script["build_files"](tmp_path, __version__, ["--python", python, "--machine", "x86_64"])
    checked = subprocess.run(["sha256sum", "--check", "SHA256SUMS"], cwd=tmp_path, capture_output=True, text=True)
    names = [line.removesuffix(": OK") for line in checked.stdout.splitlines()]
    assert checked.returncode == 0 and [name.rpartition(".")[2] for name in names] == ["json", "gz", "whl"]
    bill = json.loads((tmp_path / names[0]).read_text())
    assert bill["metadata"]["component"]["version"] == __version__
    assert "aiohttp" in [it["name"] for it in bill["components"]]


@pytest.mark.parametrize(("tag", "cause"), [("v0.1.0", "the agent has the version"), ("main", "not a version tag")])
def test_a_tag_of_another_version_builds_nothing(tmp_path, tag, cause):
    done = build(tag, tmp_path)
    assert done.returncode == 1 and cause in done.stderr and not list(tmp_path.iterdir())


def test_the_notes_are_one_section_without_relative_links():
    extract = runpy.run_path(str(SCRIPT))["extract_notes"]
    changelog = "# Log\n\n## 1.1.0 (2027-02-01)\n\n[A](docs/a.md), [B](https://b.test)\n\n## 1.0.0 (2027-01-01)\n\nC\n"
    assert (extract(changelog, "1.1.0"), extract(changelog, "1.0.0")) == ("A, [B](https://b.test)\n", "C\n")
    with pytest.raises(ValueError, match="no section"):
        extract(changelog, "1.2.0")


def test_each_install_line_pins_the_newest_release():
    pages = [ROOT / "README.md", *ROOT.glob("docs/**/*.md"), *ROOT.glob("examples/*/requirements.yml")]
    pins = (
        r"install [^`\n]*git\+URL(\S*?)`?(?:\s|[.,]\s|$)|git clone (?:--branch (\S+) )?URL|type: git\n +version: (\S+)"
    )
    found = {
        (page.name, "".join(pin).lstrip("@"))
        for page in pages
        for pin in re.findall(pins, page.read_text(), re.MULTILINE)
    }
    assert len(found) > 8 and {pin for _page, pin in found} == {f"v{NEWEST}"}, found
