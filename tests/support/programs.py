"""Real programs that lab tests run as tasks. The first call downloads one into `.cache/programs/`.

Prometheus and HAProxy come from Debian's packages. Debian has no Traefik, so it comes from conda-forge: through
`micromamba` if that is installed, else through py-rattler, a conda client that pip installs into a temporary folder.
"""

from __future__ import annotations

import fcntl
import getpass
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

from ansible_collections.swarm.lab.plugins.module_utils.image import DEBIAN_KEYS

CACHE = Path(__file__).resolve().parents[2] / ".cache" / "programs"
_RATTLER = """
import asyncio, os, sys, rattler

async def install(spec, prefix):
    records = await rattler.solve(["conda-forge"], [spec], virtual_packages=rattler.VirtualPackage.detect())
    await rattler.install(records, prefix, cache_dir=prefix + "-cache", show_progress=False)

asyncio.run(install(*sys.argv[1:]))
os._exit(0)  # its threads can crash an interpreter that shuts down
"""


def prometheus() -> Path:
    """The Prometheus server. The package is only unpacked, because its installation would start one."""

    def download(folder: Path) -> Path:
        command = "apt-get download -qq prometheus"
        subprocess.run(f"{command} || {{ apt-get update -qq; {command}; }}", shell=True, check=True, cwd=folder)
        (package,) = folder.glob("*.deb")
        subprocess.run(["dpkg-deb", "--extract", package, folder / "root"], check=True)
        return folder / "root/usr/bin/prometheus"

    return _cached("prometheus", download)


def haproxy(release: str) -> Path:
    """HAProxy of a Debian release: 2.6 of "bookworm", 3.0 of "trixie"."""
    return from_debian("haproxy", "usr/sbin/haproxy", release)


def from_debian(package: str, program: str, release: str, change: Callable[[Path], None] | None = None) -> Path:
    """A script that runs a program of any Debian release with that release's libraries. Nothing is installed.

    `change` edits the program once, in a copy that is cached apart from the unchanged one.
    """

    def download(folder: Path) -> Path:
        _unpack_packages(folder, [package], release)
        if change:
            change(folder / "root" / program)
        loader = next(path for path in (folder / "root").glob("**/*-linux-gnu/ld-linux*")).relative_to(folder / "root")
        script = folder / "root/run"
        libraries = f"$root/lib/{loader.parent.name}:$root/usr/lib/{loader.parent.name}"
        command = f'"$root/{loader}" --argv0 "$0" --library-path "{libraries}" "$root/{program}"'
        script.write_text(f'#!/bin/sh\nroot=${{0%/*}}\nexec {command} "$@"\n')
        script.chmod(0o755)
        return folder / "root"

    return _cached(f"{package}-{release}{'-changed' if change else ''}", download) / "run"


def unpack_debian(packages: Sequence[str], release: str) -> Path:
    """Return a folder with the files of these packages and of their libraries."""
    return _cached(f"{'+'.join(packages)}-{release}", lambda folder: _unpack_packages(folder, packages, release))


def _unpack_packages(folder: Path, packages: Sequence[str], release: str) -> Path:
    for name in ("lists/partial", "archives/partial", "root"):
        (folder / name).mkdir(parents=True)
    source = f"deb [signed-by={DEBIAN_KEYS} check-valid-until=no] http://deb.debian.org/debian {release} main"
    (folder / "sources.list").write_text(source + "\n")
    settings = {
        "Dir::Etc::SourceList": folder / "sources.list", "Dir::Etc::SourceParts": os.devnull,
        "Dir::State::Lists": folder / "lists", "Dir::State::status": os.devnull, "Dir::Cache": folder,
        "Debug::NoLocking": "true", "APT::Sandbox::User": getpass.getuser(),
    }  # fmt: skip
    apt = ["apt-get", "-qq", *(f"-o{key}={value}" for key, value in settings.items())]
    subprocess.run([*apt, "update"], check=True)
    subprocess.run([*apt, "install", "--download-only", "--no-install-recommends", *packages], check=True)
    for archive in (folder / "archives").glob("*.deb"):
        if archive.name.startswith(("lib", "zlib", *(f"{package}_" for package in packages))):
            subprocess.run(["dpkg-deb", "--extract", archive, folder / "root"], check=True)
    return folder / "root"


def traefik() -> Path:
    """Traefik 3, which has the Swarm provider."""
    return from_conda_forge("traefik", "traefik>=3.6,<4")


def from_conda_forge(name: str, spec: str, cached_as: str = "") -> Path:
    """The program `name` of a package. It must run without the package's other files."""

    def download(folder: Path) -> Path:
        prefix = folder / "env"
        if shutil.which("micromamba"):
            options = ["--yes", "--quiet", "--root-prefix", folder / "root", "--override-channels", "-c", "conda-forge"]
            subprocess.run(["micromamba", "create", *options, "--prefix", prefix, spec], check=True)
        else:
            client = folder / "client"
            subprocess.run([sys.executable, "-m", "pip", "install", "-q", "--target", client, "py-rattler"], check=True)
            environment = {**os.environ, "PYTHONPATH": str(client)}
            subprocess.run([sys.executable, "-c", _RATTLER, spec, prefix], check=True, env=environment)
        return prefix / "bin" / name

    return _cached(cached_as or name, download)


def _cached(name: str, download: Callable[[Path], Path]) -> Path:
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f"{name}.lock").open("w") as lock:  # tests run in several processes
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (CACHE / name).exists():
            with tempfile.TemporaryDirectory(dir=CACHE) as folder:
                download(Path(folder)).resolve().rename(CACHE / name)
    return CACHE / name
