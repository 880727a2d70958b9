#!/usr/bin/env python3
"""Builds the agent's archive: one tar.gz with the agent, `swarmctl` and their packages, for hosts without an index.

It holds the contents of a virtual environment's site-packages, including bytecode. Hosts only unpack it. With wheels,
each host would have to run pip and compile thousands of files.

The name carries a hash of the agent's sources, its pinned dependencies and the hosts' Python, so the same content is
never built, copied or installed twice. Run it on the controller; it prints one JSON line:
{"archive": PATH, "name": NAME, "changed": BOOL}.

The collection that pip installs has the sources next to this file, as a checkout does. The collection's tarball has
prebuilt archives instead: `collections/package.py` puts them here, with a list of their checksums.
"""

from __future__ import annotations

import argparse
import contextlib
import fcntl
import hashlib
import json
import os
import re
import subprocess
import sys
import tarfile
import tempfile
import zipfile
from collections.abc import Iterator
from pathlib import Path

HERE = Path(__file__).resolve().parent
PLATFORMS = ("manylinux_2_34", "manylinux_2_28", "manylinux_2_17", "manylinux2014")
PACKAGED = (".py", ".typed", ".html", ".js", ".css", ".svg", ".lua")
NOT_ON_HOSTS = (
    "client/swarm_cli/hosts/",
    "client/swarm_cli/project/",
    "client/swarm_client/compose/",
    "client/swarm_client/project/",
)
LAYOUT = b"site-packages 1"  # part of the hash; change it when the archive layout changes
SOCKET_MARKER = "swarm_agent/activation.py"
"""An empty file. Installed systemd units delete the agent's socket before they start a version without it."""
SHIPPED = "archives.json"  # {"3.13/x86_64": {"archive": NAME, "sha256": HEX}, …}


def sources() -> dict[str, Path]:
    """List the source files of the agent's wheel by their paths in a checkout, in a fixed order."""
    # pip installs the client's packages beside ansible_collections/swarm/cluster/agent.
    client = HERE.parent / "client" if (HERE.parent / "client").is_dir() else HERE.parents[3]
    found = {f"agent/{name}": HERE / name for name in ("LICENSE", "pyproject.toml", "requirements.txt")}
    packages = {
        "agent/swarm_agent": HERE / "swarm_agent",
        "client/swarm_cli": client / "swarm_cli",
        "client/swarm_client": client / "swarm_client",
    }
    for place, package in packages.items():
        if not package.is_dir():
            raise SystemExit(f"{package} is missing; the agent's archive needs it")
        for path in package.rglob("*"):
            name = f"{place}/{path.relative_to(package)}"
            if path.suffix in PACKAGED and not name.startswith(NOT_ON_HOSTS):
                found[name] = path
    return dict(sorted(found.items()))


def digest(parts: list[bytes]) -> str:
    """A short hash over all parts."""
    state = hashlib.sha256()
    for part in parts:
        state.update(len(part).to_bytes(8, "big"))
        state.update(part)
    return state.hexdigest()[:16]


def pip(*arguments: str) -> None:
    """Run this interpreter's pip. Raises SystemExit with pip's output if it fails."""
    environment = {**os.environ, "PIP_DISABLE_PIP_VERSION_CHECK": "1"}
    done = subprocess.run(
        [sys.executable, "-m", "pip", *arguments], env=environment, capture_output=True, text=True, check=False
    )
    if done.returncode:
        raise SystemExit(f"pip {' '.join(arguments)} failed:\n{done.stdout}{done.stderr}")


def unpack(wheel: Path, tree: Path) -> None:
    """Extract a wheel's packages into a tree as an installer would, without its scripts and headers."""
    with zipfile.ZipFile(wheel) as source:
        for member in source.infolist():
            top, _, inner = member.filename.partition("/")
            if top.endswith(".data"):
                scheme, _, path = inner.partition("/")
                if scheme not in ("purelib", "platlib"):
                    continue
                member.filename = path
            if member.filename and not member.is_dir():
                source.extract(member, tree)


def compile_tree(tree: Path, python: str) -> None:
    """Compile bytecode if this interpreter has the hosts' version. Otherwise the hosts compile on first import."""
    if python == f"{sys.version_info.major}.{sys.version_info.minor}":
        # Installed versions never change, so hosts need not check source timestamps at each start.
        options = ["-q", "-j", "0", "--invalidation-mode", "unchecked-hash"]
        subprocess.run([sys.executable, "-m", "compileall", *options, str(tree)], check=False, capture_output=True)


def locked() -> str:
    """The requirements with their hashes. Environment markers are removed, because pip would evaluate them for this
    Python and not for the hosts'."""
    entries = re.split(r"^(?=\w)", (HERE / "requirements.txt").read_text(), flags=re.MULTILINE)[1:]
    return "".join(re.sub(r" ; [^\\\n]*", " ", entry) for entry in entries if "win32" not in entry)


def dependencies(cache: Path, python: str, machine: str) -> Path:
    """A tree with all dependencies, fetched and compiled once per set of pins, Python and machine."""
    pins = locked().encode()
    folder = cache / f"dependencies-{digest([pins, python.encode(), machine.encode(), LAYOUT])}"
    if folder.is_dir():
        return folder
    with tempfile.TemporaryDirectory(dir=cache) as scratch:
        wheels, tree = Path(scratch) / "wheels", Path(scratch) / "tree"
        requirements = Path(scratch) / "requirements.txt"
        requirements.write_bytes(pins)
        platforms = [option for name in PLATFORMS for option in ("--platform", f"{name}_{machine}")]
        pip(
            "download", "--quiet", "--only-binary=:all:", "--implementation", "cp", "--python-version", python,
            *platforms, "--dest", str(wheels), "--no-deps", "--require-hashes", "--requirement", str(requirements),
        )  # fmt: skip
        for wheel in sorted(wheels.glob("*.whl")):
            unpack(wheel, tree)
        compile_tree(tree, python)
        tree.rename(folder)
    return folder


@contextlib.contextmanager
def alone(cache: Path) -> Iterator[None]:
    """Lock the cache, so that only one process builds at a time. The kernel releases the lock if its holder dies."""
    cache.mkdir(parents=True, exist_ok=True)
    with (cache / "package.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def build(cache: Path, python: str, machine: str) -> tuple[Path, bool]:
    """Build the archive unless it is cached. Returns its path and whether it was built."""
    with alone(cache):
        return _build(cache, python, machine)


def _build(cache: Path, python: str, machine: str) -> tuple[Path, bool]:
    content = [part for place, path in sources().items() for part in (place.encode(), path.read_bytes())]
    name = f"swarm-agent-{digest([*content, python.encode(), machine.encode(), LAYOUT])}"
    archive = cache / f"{name}.tar.gz"
    if archive.exists():
        return archive, False
    needed = dependencies(cache, python, machine)
    with tempfile.TemporaryDirectory(dir=cache) as scratch:
        copy, tree = Path(scratch) / "agent", Path(scratch) / "tree"
        for place, path in sources().items():
            target = Path(scratch) / place
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_bytes(path.read_bytes())
        pip("wheel", "--quiet", "--no-deps", "--wheel-dir", scratch, str(copy))
        [wheel] = Path(scratch).glob("*.whl")
        unpack(wheel, tree)
        (tree / SOCKET_MARKER).touch()
        compile_tree(tree, python)
        partial = Path(scratch) / "archive"
        with tarfile.open(partial, "w:gz", compresslevel=1) as tar:
            for folder in (needed, tree):
                for path in sorted(path for path in folder.rglob("*") if path.is_file()):
                    tar.add(path, arcname=str(path.relative_to(folder)))
        partial.rename(archive)
    return archive, True


def shipped(python: str, machine: str) -> Path:
    """Return the archive that came with the collection. Raises SystemExit if it is missing or damaged."""
    listed = json.loads((HERE / SHIPPED).read_text())
    found = listed.get(f"{python}/{machine}")
    if found is None:
        raise SystemExit(
            f"This collection has no agent for Python {python} on {machine}, only for {', '.join(listed)}. Build one "
            f"in a clone of the repository with agent/package.py --python {python} --machine {machine}, and set "
            "swarm_agent_archive to its path."
        )
    archive = HERE / str(found["archive"])
    if not archive.exists() or hashlib.sha256(archive.read_bytes()).hexdigest() != found["sha256"]:
        raise SystemExit(f"{archive} is not the file that the collection was built with. Install the collection again.")
    return archive


def default_cache() -> Path:
    """The checkout's cache. An installed copy uses the user's cache, because its own folder may be read-only."""
    if (HERE.parent / "site.yml").exists():
        return HERE.parent / ".cache"
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "swarm-cluster"


def main() -> None:
    """Command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--cache", type=Path, default=default_cache(), help="where archives and wheels are kept")
    parser.add_argument("--python", default="3.11", help="the hosts' Python, MAJOR.MINOR")
    parser.add_argument("--machine", default="x86_64", help="the hosts' architecture, as uname -m says")
    arguments = parser.parse_args()
    if (HERE / SHIPPED).exists():
        archive, changed = shipped(arguments.python, arguments.machine), False
    else:
        archive, changed = build(arguments.cache, arguments.python, arguments.machine)
    print(json.dumps({"archive": str(archive), "name": archive.name.removesuffix(".tar.gz"), "changed": changed}))


if __name__ == "__main__":
    main()
