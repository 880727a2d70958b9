"""A benchmark script stays only while a test or CONTRIBUTING.md names it, or while the manual publishes its figure."""

import re

from tests.support.checked_out import ROOT

BENCH = ROOT / "tests" / "bench"
SCRIPTS = {path.stem: path.read_text() for path in BENCH.glob("*.py")}
PAGES = [path.read_text() for path in (ROOT / "docs" / "benchmarks").glob("*.md")]
FIGURE = re.compile(r"\| \d|\d (s|ms|µs|%|MiB)(?!\w)")


def named_in(text):
    return set(re.findall(r"(?:tests[./]bench[./]|make bench NAME=)(\w+)", text))


def imported_by(text, package):
    """The scripts whose code a file imports from a package, which is given as a pattern."""
    lines = re.findall(rf"^from {package}(\w*) import (\([^)]*|.*)", text, re.MULTILINE)
    return {name for module, names in lines for name in ([module] if module else re.findall(r"\w+", names))}


def test_each_script_is_used_or_has_a_published_figure():
    sections = [section for page in PAGES for section in re.split(r"^#+ ", page, flags=re.MULTILINE)]
    kept = {"__main__", *named_in((ROOT / "CONTRIBUTING.md").read_text())}
    kept |= {name for section in sections if FIGURE.search(section) for name in named_in(section)}
    for path in (ROOT / "tests").rglob("*.py"):
        kept |= imported_by(path.read_text(), r"tests\.bench\.?")
    for name, text in SCRIPTS.items():
        kept |= imported_by(text, r"\.") | set(re.findall(r'"(\w+)\.py"', text)) - {name}
    assert sorted(SCRIPTS.keys() - kept) == [], "name the script beside its figure in docs/benchmarks, or delete it"


def test_each_script_that_a_page_names_exists():
    named = {name for page in PAGES for name in named_in(page)}
    assert named and sorted(named - {path.stem for path in BENCH.iterdir()}) == []
