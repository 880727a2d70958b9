"""Builds the image for lab hosts: a small Debian system, cached by a hash of its inputs.

mmdebstrap builds a root file system from Debian packages, `files/host-image/customize` finishes it, and the machine's
engine imports it. The tag contains the version of the hosts' engine and a hash of the package list, the Debian release,
the mirrors and the scripts. If any of them changes, a new image is built. Otherwise the cost is one lookup. The tarball
stays in `.cache/lab/` in case the engine loses its images.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from .command import run
from .engine import docker, docker_attempt
from .engine_folder import EngineFolder, open_folder
from .releases import ARM, BARE, ENGINES, NEWEST, OFFERED, RELEASES, SUITES, Release
from .state import Home

REPOSITORY = "swarmlab/host"
BUILD_SECONDS = 1200
DEBIAN_KEYS = "/usr/share/keyrings/debian-archive-keyring.gpg"
"""Debian's keyring. Ubuntu has it as a package too, but its apt does not trust these keys by itself."""
# The install scripts of packages such as libc6 signal PID 1 to restart it. That would shut down a machine whose PID 1
# is not an init system, so the build gets its own PID namespace. There, PID 1 is a shell, which ignores the signals.
_OWN_PROCESSES = (
    *("unshare", "--pid", "--fork", "--mount-proc", "--kill-child"),
    *("sh", "-c", '"$@"; exit "$?"', "sh"),
)
# Documentation and translations are half of Debian's files and are not needed here. Licences are kept.
_LEAVE_OUT = (
    "path-exclude=/usr/share/man/*",
    "path-exclude=/usr/share/info/*",
    "path-exclude=/usr/share/locale/*",
    "path-exclude=/usr/share/doc/*",
    "path-include=/usr/share/doc/*/copyright",
)


@dataclass(frozen=True, slots=True)
class Recipe:
    """The inputs of an image.

    `source` is the folder with `packages`, `customize`, an optional `setup`, and the files that they install. `base` is
    an optional second folder whose packages and files are also used. `engine` is a key of RELEASES. A bare image
    uses only the files of its base. The programs of `folder` replace those of the engine's packages.
    """

    source: Path
    engine: str
    mirrors: tuple[str, ...] = ()
    base: Path | None = None
    folder: EngineFolder | None = None

    @property
    def folders(self) -> tuple[Path, ...]:
        return (self.base, self.source) if self.base else (self.source,)

    @property
    def release(self) -> Release:
        return RELEASES[self.engine]

    def packages(self) -> list[str]:
        folders = (self.source,) if self.engine == BARE else self.folders
        lines = [line.strip() for folder in folders for line in (folder / "packages").read_text().splitlines()]
        return sorted({*self.release.packages, *(line for line in lines if line and not line.startswith("#"))})

    @property
    def fingerprint(self) -> str:
        digest = hashlib.sha256(repr((self.release, self.mirrors, _LEAVE_OUT)).encode())
        for path in [path for folder in self.folders for path in sorted(folder.iterdir())]:
            digest.update(path.name.encode() + b"\0" + path.read_bytes() + b"\0")
        return f"{self.engine}-{digest.hexdigest()[:12]}"

    @property
    def tag(self) -> str:
        packaged = f"{REPOSITORY}:{self.fingerprint}"
        return self.folder.tag_on(packaged) if self.folder else packaged


# Parameters of the modules that build images. The doc fragment `recipe` describes them.
RECIPE_SPEC: dict[str, dict[str, object]] = {
    "source": {"type": "path", "required": True},
    "engine": {"type": "str", "choices": [*ENGINES, BARE]},
    "suite": {"type": "str", "choices": [*SUITES]},
    "mirrors": {"type": "list", "elements": "str", "default": []},
}


def recipe_of(params: Mapping[str, Any], base: Path | None = None) -> Recipe:
    """Build a recipe from a module's parameters."""
    version = params["engine"] or SUITES[params["suite"]]
    source, mirrors = Path(params["source"]), tuple(params["mirrors"])
    if version == BARE:
        return Recipe(source.with_name("bare-image"), version, mirrors, base=source)
    folder = open_folder(params.get("engine_folder") or "") if version == NEWEST else None
    return Recipe(source, version, mirrors, base, folder)


def engine_of(tag: str) -> str:
    """Return the engine version in an image tag, or "" if the tag has no known version."""
    version = tag.partition(":")[2].partition("-")[0]
    return version if version in RELEASES else ""


def present(recipe: Recipe) -> bool:
    """Whether the machine's engine has the image."""
    return docker_attempt("image", "inspect", "--format", "{{.Id}}", recipe.tag).returncode == 0


def ensure(home: Home, recipe: Recipe) -> bool:
    """Build and import the image if it is missing. Returns whether it was. A first build takes about a minute."""
    if present(recipe):
        return False
    if recipe.folder:
        packaged = replace(recipe, folder=None)
        ensure(home, packaged)
        recipe.folder.build_on(packaged.tag)
        return True
    tarball = home.cache / f"host-{recipe.fingerprint}.tar"
    if not tarball.exists():
        _build(recipe, tarball)
    docker("import", str(tarball), recipe.tag, timeout=300)
    return True


def _build(recipe: Recipe, tarball: Path) -> None:
    tarball.parent.mkdir(parents=True, exist_ok=True)
    for old in tarball.parent.glob(f"host-{recipe.engine}-*.tar*"):
        old.unlink()
    partial = tarball.with_suffix(".tar.part")
    run(mmdebstrap(recipe, "tar", partial), timeout=BUILD_SECONDS)
    partial.rename(tarball)


def mmdebstrap(recipe: Recipe, form: str, target: Path) -> Sequence[str]:
    """The command line that builds the recipe's root file system, as a `tar` or a `directory`."""
    setup, release = recipe.source / "setup", recipe.release
    scripts = recipe.folders[0]
    newer, offer = [], []
    if release.newer:
        newer = [f'{scripts}/newer-engine "$1" {release.newer} {990 if release.installed else 10}']
        offer = [] if release.installed else [f'{scripts}/offer-engine "$1" {OFFERED} {release.newer}']
    return [
        *_OWN_PROCESSES,
        "mmdebstrap",
        "--variant=apt",
        f"--keyring={DEBIAN_KEYS}",
        f"--format={form}",
        f"--include={','.join(recipe.packages())}",
        '--aptopt=APT::Install-Recommends "false"',
        # The package lists of sid expire after a week. An outdated mirror is good enough for a lab.
        *(['--aptopt=Acquire::Check-Valid-Until "false"'] if recipe.engine == BARE else []),
        *(["--architectures=arm64", "--skip=check/qemu"] if recipe.engine == ARM else []),
        *(f"--dpkgopt={option}" for option in _LEAVE_OUT),
        *([f"--setup-hook={setup}"] if setup.exists() else []),
        *(f"--setup-hook={command}" for command in newer),
        *(f"--customize-hook={command}" for command in offer),
        f"--customize-hook={recipe.source / 'customize'}",
        release.suite,
        str(target),
        *recipe.mirrors,
    ]
