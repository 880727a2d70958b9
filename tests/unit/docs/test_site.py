"""The site shows pages as GitHub does, and refuses broken links. `make docs` builds the real manual."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.docs_commands import ROOT

pytest.importorskip("zensical", reason="the extra `docs` is not installed")


def build_page(root: Path, page: str) -> str:
    """Build a manual of one page with the real settings, and return the page's HTML."""
    (root / "docs").mkdir()
    (root / "example").mkdir()
    shutil.copy(ROOT / "docs/site_sources.py", root / "docs")
    settings = (ROOT / "mkdocs.yml").read_text().partition("\nnav:")[0]
    (root / "mkdocs.yml").write_text(f"{settings}\nnav: [index.md]\n")
    (root / "docs/index.md").write_text(page)
    (root / "example/README.md").write_text("# Example\n\n## Run\n\n[file](compose.yaml), [back](../docs/index.md)\n")
    (root / "example/compose.yaml").write_text("name: notes\n")
    for step in ("docs/site_sources.py", "-m zensical build --clean -f build/mkdocs.yml"):
        subprocess.run([sys.executable, *step.split()], cwd=root, check=True)
    return (root / "build/site/index.html").read_text()


def test_files_outside_the_manual_become_pages(tmp_path: Path) -> None:
    assert 'href="repository/example/#run"' in build_page(tmp_path, "[example](../example#run)")
    assert "notes" in (tmp_path / "build/site/repository/example/compose.yaml/index.html").read_text()
    assert "repository/" not in (tmp_path / "build/site/search.json").read_text()


def test_a_page_loads_nothing_from_other_hosts(tmp_path: Path) -> None:
    assert re.findall(r'<(?:script|link|img)[^>]*"(?:https?:)?//', build_page(tmp_path, "# Title")) == []


@pytest.mark.parametrize("link", ["gone.md", "#gone", "../example/gone.yaml", "../example/README.md#gone"])
def test_a_broken_link_stops_the_build(tmp_path: Path, link: str, capfd: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(subprocess.CalledProcessError):
        build_page(tmp_path, f"[link]({link})")
    assert re.search("the repository has no|anchor does not exist", capfd.readouterr().err)


def test_lists_and_tables_are_read_as_on_github(tmp_path: Path) -> None:
    html = build_page(tmp_path, "1. one\n\n   ```\n   code\n   ```\n\n2. two\n\n| A |\n| --- |\n| `x\\|y` |\n")
    assert html.count("<ol>") == 1 and "<code>x|y</code>" in html
