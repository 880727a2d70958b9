"""Runs the parts of `make test-release` one at a time, and skips those that have passed on this code.

A result belongs to the files of the product and the tests, not to a commit. Of the manual, only the code blocks count,
because tests type and compare them.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import re
import subprocess
import sys
from collections.abc import Callable, Iterable
from pathlib import Path

from tests.shares import LABS, NUMBERS
from tests.summary import RESULTS
from tests.support.checked_out import ROOT, files_digest, git

PARTS = {
    "test": "make test",
    "test-deep": "make test-deep SHARE=",
    # The unit tests on the servers' oldest Python, playbooks on the oldest Ansible, and a site on the newest Python.
    "test-pythons": "tests/pythons",
    # Debian 12 and its engine: main features, the router, a comparison with its Swarm, an upgrade to the newest engine.
    "test-oldest": f"LAB_ENGINE=20.10 .venv/bin/pytest -q -n {LABS} --as-cores-allow --dist loadfile"
    " --no-loadscope-reorder tests/beside tests/compat/test_other_clients.py tests/lab/test_router.py"
    " tests/lab/test_acme.py tests/engines",
    "test-kernel": "make test-kernel",
    "test-first-site": ".venv/bin/pytest -q tests/kernel/first_site.py",
    "test-arm": "export LAB_NAME=arm; trap 'tests/lab/lab down' EXIT; .venv/bin/pytest -q tests/arm/mixed_cluster.py",
    "molecule": 'PATH="$PWD/.venv/bin:$PATH" molecule test --all',
}
"""Each part with its shell command."""
SHARES = {f"share-{number}": f"make test-deep SHARE={number}" for number in NUMBERS}
"""These can take the place of test-deep, for example on several days."""
PROSE = ("*.md", "docs/images", "mkdocs.yml", ".github", "tests/durations.json")
"""The files that cannot change a result."""
CODE_BLOCK = re.compile(r"```.*?```", re.DOTALL)


def version(root: Path = ROOT) -> str:
    """A hash of the files that the tests depend on, committed or not."""
    digest = hashlib.sha256(files_digest(".", *(f":!{it}" for it in PROSE), root=root).encode())
    for name in sorted(git("ls-files", "--cached", "--others", "--exclude-standard", "*.md", root=root).splitlines()):
        if (root / name).exists():
            digest.update("".join(CODE_BLOCK.findall((root / name).read_text())).encode())
    return digest.hexdigest()[:12]


def resume(
    parts: Iterable[str], current: Callable[[], str], file: Path, passes: Callable[[str], bool]
) -> dict[str, str]:
    """Run the parts that have not passed at the `current` version. Return the version at which each last passed.

    A part does not count if the files changed while it ran.
    """
    passed = json.loads(file.read_text()) if file.exists() else {}
    for part in parts:
        tested = current()
        if passed.get(part) != tested and passes(part) and current() == tested:
            passed[part] = tested
            if all(passed.get(share) == tested for share in SHARES):
                passed["test-deep"] = tested
            file.write_text(json.dumps(passed))
    return passed


def run_part(part: str) -> bool:
    """Run a part, and return whether it has passed."""
    return subprocess.call((PARTS | SHARES)[part], shell=True, cwd=ROOT) == 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--part", choices=PARTS | SHARES, help="run only this part")
    parser.add_argument("--status", action="store_true", help="run nothing")
    arguments = parser.parse_args()
    parts = [] if arguments.status else [arguments.part] if arguments.part else list(PARTS)
    RESULTS.mkdir(parents=True, exist_ok=True)
    passed = resume(parts, version, RESULTS / "release.json", run_part)
    now = version()
    print(f"Parts of the release tests for the files with the hash {now}:")
    for part in PARTS:
        earlier = f"open, last passed for {passed[part]}" if part in passed else "open"
        print(f"  {part:17}{'passed' if passed.get(part) == now else earlier}")
    return int(any(passed.get(part) != now for part in parts))


if __name__ == "__main__":
    sys.exit(main())
