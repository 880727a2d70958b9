"""The base image of the project beside this file: Debian's Python with Django, gunicorn and Celery, and nginx.

It is made like the stand-ins of the examples, and cached in `.cache/programs/`.
"""

from __future__ import annotations

import fcntl
import hashlib
import shutil
import tempfile
from pathlib import Path

from ansible_collections.swarm.lab.plugins.module_utils.image import DEBIAN_KEYS

from tests.support import stand_ins
from tests.support.labkit import ROOT, Host, run

IMAGE = "django:debian"
PACKAGES = "busybox-static,nginx,python3-celery,python3-django,python3-gunicorn,python3-psycopg2"
LIBRARY = "usr/lib/python3/dist-packages"
RECIPE = stand_ins.Recipe(
    programs=(
        "usr/sbin/nginx",
        "usr/bin/python3.13",
        "usr/lib/python3.13/lib-dynload/*.so",
        f"{LIBRARY}/psycopg2/*.so",
    ),
    data=("usr/lib/python3.13", LIBRARY, "usr/share/zoneinfo/Etc", "usr/share/zoneinfo/UTC"),
    scripts={"bin/python": '#!/bin/sh\nexec /usr/bin/python3.13 "$@"\n'},
    changes=("ENV PATH=/bin",),
)
UNUSED = ("django/contrib/*/locale", "django/contrib/admin", "django/contrib/gis", "django/conf/locale/*/LC_MESSAGES")


def load_image(host: Host) -> None:
    changes = [f"--change={change}" for change in RECIPE.changes]
    host.engine("import", *changes, str(make_archive()), IMAGE, timeout=900)


def make_archive() -> Path:
    """Return the root file system. The first call downloads the packages."""
    version = hashlib.sha256(repr((PACKAGES, RECIPE, UNUSED, stand_ins.VERSION)).encode()).hexdigest()[:12]
    target = ROOT / ".cache" / "programs" / f"django-{version}.tar"
    target.parent.mkdir(parents=True, exist_ok=True)
    with target.with_suffix(".lock").open("w") as lock, tempfile.TemporaryDirectory(dir=target.parent) as scratch:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not target.exists():
            root, made = Path(scratch) / "root", Path(scratch) / "made.tar"
            _extract_packages(root)
            stand_ins._write(made, root, RECIPE)
            made.rename(target)
    return target


def _extract_packages(root: Path) -> None:
    options = ["--quiet", "--variant=extract", f"--include={PACKAGES}", '--aptopt=APT::Sandbox::User "root"']
    run(["mmdebstrap", f"--keyring={DEBIAN_KEYS}", *options, stand_ins.SUITE, str(root)], timeout=1800)
    for name in ("lib", "lib64"):
        if not (root / name).exists():
            (root / name).symlink_to(f"usr/{name}")
    for pattern in UNUSED:  # each host gets a copy of the image
        for folder in list((root / LIBRARY).glob(pattern)):
            shutil.rmtree(folder)
    # Without bytecode, each container would compile Django.
    compile_all = ["/usr/bin/python3.13", "-Im", "compileall", "-qq", "/usr/lib/python3.13", f"/{LIBRARY}"]
    run(["chroot", str(root), *compile_all], timeout=900, check=False)
