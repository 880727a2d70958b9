"""A stand-in for debian:13-slim, which examples/notes-ha builds on.

The lab's hosts reach no mirror. So it has no apt sources, and it already has the packages that the example's
Dockerfiles name. Their `apt-get install` runs unchanged and finds nothing to do.
"""

from __future__ import annotations

import fcntl
import hashlib
import re
from pathlib import Path

from ansible_collections.swarm.lab.plugins.module_utils.image import DEBIAN_KEYS

from tests.support.labkit import ROOT, Host, run

IMAGE = "debian:13-slim"
EXAMPLE = ROOT / "examples" / "notes-ha"
# Each host gets a copy, so large files that the example never opens are left out.
UNUSED = (
    *(f"/usr/share/{name}/*" for name in ("doc", "info", "locale")),
    *(f"/usr/lib/*/{name}*" for name in ("libLLVM", "libz3", "llvmjit", "bitcode/")),
)
# Install scripts may signal process 1.
OWN_PROCESSES = ("unshare", "--pid", "--fork", "--mount-proc", "--kill-child", "sh", "-c", '"$@"; exit "$?"', "sh")


def load(host: Host) -> None:
    host.engine("import", "--change=ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin", str(archive()), IMAGE, timeout=900)


def archive() -> Path:
    """The root file system. The first call installs the packages."""
    texts = "".join(path.read_text() for path in sorted(EXAMPLE.glob("*/Dockerfile")))
    packages = sorted({*" ".join(re.findall(r"--no-install-recommends ([\w .+-]+)", texts)).split()})
    options = [
        *("--variant=apt", "--format=tar", f"--keyring={DEBIAN_KEYS}", f"--include={','.join(packages)}"),
        *(f"--dpkgopt=path-exclude={pattern}" for pattern in UNUSED),
        '--customize-hook=cd "$1" && rm -rf etc/apt/sources.list etc/apt/sources.list.d/* var/lib/postgresql/17',
    ]
    target = ROOT / ".cache" / "programs" / f"debian-{hashlib.sha256(repr(options).encode()).hexdigest()[:12]}.tar"
    target.parent.mkdir(parents=True, exist_ok=True)
    with target.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not target.exists():
            run([*OWN_PROCESSES, "mmdebstrap", *options, "trixie", f"{target}.part"], timeout=1800)
            Path(f"{target}.part").rename(target)
    return target
