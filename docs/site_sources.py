"""Prepares the site's sources in build/, so that the same pages work on GitHub and in Zensical (mkdocs.yml).

A page may link to a file outside docs/, such as an example. The site gets each such file as a page below `repository/`.
This step fails at a link to a missing file. Zensical checks the anchors.
"""

from __future__ import annotations

import os
import re
from pathlib import Path

DOCS = Path(__file__).resolve().parent
ROOT = DOCS.parent
SOURCES = ROOT / "build" / "site-sources"
RELATIVE_LINK = re.compile(r"(?<=\]\()(?![a-z]+:)[^)#\s]+")
CODE_BLOCK_OR_LIST_ITEM = re.compile(r"^(`{3,})(?s:.*?)^\1$|^(?P<marker>- |\d\. ).*(?:\n+  .*)+", re.MULTILINE)
TABLE_ROW = re.compile(r"^\|.*\|$", re.MULTILINE)
CODE_SPAN = re.compile(r"`[^`]+`")
UNSEARCHED_FOLDERS = ("design", "benchmarks", "repository")
"""Zensical's search has no weights for pages, so these pages for maintainers would come before the how-tos."""
EXCLUDE_FROM_SEARCH = "---\nsearch: {exclude: true}\n---\n\n"


def collect_sources() -> dict[Path, bytes]:
    """Return the pages, the style sheets and every file that a page links to, by their paths in the site's sources."""
    sources = {}
    waiting = [*DOCS.rglob("*.md"), *DOCS.glob("*.css")]
    while waiting:
        file = waiting.pop()
        path = choose_site_path(file)
        if path in sources:
            continue
        front_matter = EXCLUDE_FROM_SEARCH if path.parts[0] in UNSEARCHED_FOLDERS else ""
        if file.suffix == ".md":
            text, targets = rewrite_links(file.read_text(), file)
            waiting += targets
            sources[path] = (front_matter + unescape_table_pipes(indent_list_items(text))).encode()
        elif file.is_relative_to(DOCS):
            sources[path] = file.read_bytes()
        else:
            listing = f"# {file.relative_to(ROOT)}\n\n````{file.suffix[1:]}\n{file.read_text()}````\n"
            sources[path] = (front_matter + listing).encode()
    return sources


def choose_site_path(file: Path) -> Path:
    """Return a file's path in the site's sources."""
    if file.is_relative_to(DOCS):
        return file.relative_to(DOCS)
    return Path(f"repository/{file.relative_to(ROOT).as_posix().removesuffix('.md')}.md")


def rewrite_links(text: str, page: Path) -> tuple[str, set[Path]]:
    """Return a page's text with the links that it needs on the site, and the files that the links lead to."""
    targets = set()

    def rewrite_link(link: re.Match[str]) -> str:
        target = (page.parent / link[0]).resolve()
        if target.is_dir():
            target /= "README.md"
        if not (target.is_file() and target.is_relative_to(ROOT)):
            raise SystemExit(f"{page.relative_to(ROOT)} links to {link[0]}, but the repository has no {target}")
        targets.add(target)
        return os.path.relpath(choose_site_path(target), choose_site_path(page).parent)

    return RELATIVE_LINK.sub(rewrite_link, text), targets


def indent_list_items(text: str) -> str:
    """Indent the content of list items by four spaces. Zensical needs four, while GitHub takes the marker's width."""

    def indent_item(block: re.Match[str]) -> str:
        if not block["marker"]:
            return block[0]
        return block[0].replace("\n" + " " * len(block["marker"]), "\n    ")

    return CODE_BLOCK_OR_LIST_ITEM.sub(indent_item, text)


def unescape_table_pipes(text: str) -> str:
    """Remove the backslash that GitHub needs before a `|` in a table's code. Zensical would show the backslash."""

    def unescape_row(row: re.Match[str]) -> str:
        return CODE_SPAN.sub(lambda code: code[0].replace("\\|", "|"), row[0])

    return TABLE_ROW.sub(unescape_row, text)


def write_sources(sources: dict[Path, bytes]) -> None:
    """Write the site's sources, and delete the obsolete ones."""
    for file in list(SOURCES.rglob("*")):
        if file.is_file() and file.relative_to(SOURCES) not in sources:
            file.unlink()
    for path, content in sources.items():
        write_if_changed(SOURCES / path, content)


def write_if_changed(file: Path, content: bytes) -> None:
    """Write a file unless it has this content, so that a running `zensical serve` rebuilds only the edited pages."""
    if not file.exists() or file.read_bytes() != content:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)


if __name__ == "__main__":
    write_sources(collect_sources())
    # Zensical empties the folder .cache beside its settings, and the repository's .cache has the lab's downloads.
    write_if_changed(SOURCES.parent / "mkdocs.yml", (ROOT / "mkdocs.yml").read_bytes())
