"""Hooks for MkDocs (mkdocs.yml), so that the same pages work on GitHub and on the site.

A page may link to a file outside docs/, such as an example. The site gets each such file as a page below `repository/`.
"""

from __future__ import annotations

import os
import re
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.exceptions import PluginError
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

DOCS = Path(__file__).resolve().parent
ROOT = DOCS.parent
RELATIVE_LINK = re.compile(r"(?<=\]\()(?![a-z]+:)[^)#\s]+")
CODE_BLOCK_OR_LIST_ITEM = re.compile(r"^(`{3,})(?s:.*?)^\1$|^(?P<marker>- |\d\. ).*(?:\n+  .*)+", re.MULTILINE)
SEARCH_WEIGHTS = {
    "how-to": 4,
    "start": 2,
    "concepts": 2,
    "ansible": 0.3,
    "design": 0.01,
    "benchmarks": 0.01,
    "repository": 0.01,
}
"""By folder. A word in a heading counts a thousand times, so the pages for maintainers need a very small weight."""


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add the files outside docs/ that the pages link to, and those that these link to."""
    waiting = [DOCS / file.src_uri for file in files.documentation_pages()]
    known = set(waiting)
    while waiting:
        source = waiting.pop()
        original = source.read_text()
        if source.suffix == ".md":
            text, targets = with_site_links(original, source)
        else:
            text, targets = f"# {source.relative_to(ROOT)}\n\n````{source.suffix[1:]}\n{original}````\n", set()
        added = {target for target in targets - known if not target.is_relative_to(DOCS)}
        known |= added
        waiting += added
        if page := files.get_file_from_path(place(source)):
            page.content_string = text
        else:
            files.append(File.generated(config, place(source), content=text, inclusion=InclusionLevel.NOT_IN_NAV))
    return files


def on_page_markdown(markdown: str, page: Page, **_context: object) -> str:
    """Give the page its weight in the search, and indent the content of list items by four spaces. MkDocs needs that,
    while GitHub takes the marker's width."""
    page.meta["search"] = {"boost": SEARCH_WEIGHTS.get(page.file.src_uri.partition("/")[0], 1)}

    def indented(block: re.Match[str]) -> str:
        if not block["marker"]:
            return block[0]
        return block[0].replace("\n" + " " * len(block["marker"]), "\n    ")

    return CODE_BLOCK_OR_LIST_ITEM.sub(indented, markdown)


def on_page_content(html: str, **_context: object) -> str:
    """Remove the backslash that GitHub needs before a `|` in a table. MkDocs keeps it inside code."""
    return re.sub(r"<td>.*</td>", lambda cell: cell[0].replace("\\|", "|"), html)


def with_site_links(text: str, source: Path) -> tuple[str, set[Path]]:
    """Return a page with the links that it needs on the site, and the files that they lead to."""
    targets = set()

    def site_link(link: re.Match[str]) -> str:
        target = (source.parent / link[0]).resolve()
        if target.is_dir():
            target /= "README.md"
        if not (target.is_file() and target.is_relative_to(ROOT)):
            raise PluginError(f"{source.relative_to(ROOT)} links to {link[0]}, but the repository has no {target}")
        targets.add(target)
        return os.path.relpath(place(target), Path(place(source)).parent)

    return RELATIVE_LINK.sub(site_link, text), targets


def place(file: Path) -> str:
    """A file's path among the site's sources."""
    if file.is_relative_to(DOCS):
        return file.relative_to(DOCS).as_posix()
    return f"repository/{file.relative_to(ROOT).as_posix().removesuffix('.md')}.md"
