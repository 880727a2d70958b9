"""Programs from Debian's packages as an archive for an image. Nothing is installed, so it is quick and small."""

import fcntl
import re
import subprocess
import tarfile
import tempfile
from pathlib import Path

from ansible_collections.swarm.lab.plugins.module_utils.image import DEBIAN_KEYS

from tests.support.checked_out import ROOT

CACHE = ROOT / ".cache" / "programs"


def archive_of(name, packages, programs, files=(), trees=(), without="^$", clashing=(), release="bookworm"):
    """Return an archive of the programs with their libraries. The first call downloads the packages.

    `programs` are patterns. Links in `files` are followed, and those in `trees` are kept. Paths in trees that match
    `without` are left out. `clashing` are paths that one package has as a link, and another as a folder.
    """
    CACHE.mkdir(parents=True, exist_ok=True)
    target = CACHE / f"{name}.tar"
    with (CACHE / f"{name}.lock").open("w") as lock, tempfile.TemporaryDirectory(dir=CACHE) as scratch:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if target.exists():
            return target
        root, partial = Path(scratch) / "root", Path(scratch) / "files.tar"
        options = ["--quiet", "--variant=extract", f"--include={packages}", '--aptopt=APT::Sandbox::User "root"']
        options += [f"--keyring={DEBIAN_KEYS}", *(f"--dpkgopt=path-exclude=/{path}" for path in clashing)]
        options.append('--aptopt=Acquire::Check-Valid-Until "false"')  # the package lists of sid expire after a week
        subprocess.run(["mmdebstrap", *options, release, root], check=True, timeout=900)
        for folder in ("lib", "lib64"):  # from trixie on, the packages have only /usr
            if not (root / folder).exists() and (root / "usr" / folder).exists():
                (root / folder).symlink_to(f"usr/{folder}")
        programs = [str(path.relative_to(root)) for pattern in programs for path in root.glob(pattern)]
        with tarfile.open(partial, "w", dereference=True) as archive:
            for path in sorted({*programs, *files, *_libraries(root, programs)}):
                archive.add(_inside(root, path), path)
            archive.dereference = False
            for path in trees:
                archive.add(root / path, path, filter=lambda it: None if re.search(without, it.name) else it)
        partial.rename(target)
    return target


def _libraries(root, programs):
    [loader] = {f"/{path.relative_to(root)}" for path in root.glob("lib/*/ld-linux*") if not path.is_symlink()}
    for program in programs:
        listed = subprocess.run(["chroot", root, loader, "--list", f"/{program}"], capture_output=True, check=True)
        yield from re.findall(r"\s/(\S+)", listed.stdout.decode())


def _inside(root, path):
    """Follow links as the image would, also absolute ones."""
    found = root / path
    while found.is_symlink():
        link = found.readlink()
        found = root / link.relative_to("/") if link.is_absolute() else found.parent / link
    return found
