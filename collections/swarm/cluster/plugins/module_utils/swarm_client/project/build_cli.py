"""Prepares a run of `docker build`, with this machine's CLI or with a manager's. Everything here raises ClientError."""

from __future__ import annotations

import base64
import contextlib
import hashlib
import json
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from typing import IO

from ..api.errors import ClientError
from ..compose.build_context import Context
from ..compose.builds import Build
from ..compose.context_copy import keeps_nanoseconds
from ..deploy.desired import Recipe
from ..deploy.image import build_script
from ..deploy.image.build_script import CONTEXT, FILES
from ..resources import registry_logins

RUN_SCRIPT = ("sh", "-c", 'read -r size && eval "$(dd bs=1 count="$size" 2>/dev/null)"')
"""Runs the script that `pack_context` puts first. sudo logs a command line, and a script may contain secrets."""


def uses_buildkit(probe: Sequence[str], environment: Mapping[str, str] | None = None) -> bool:
    """Run a command that ends with BUILDER_PROBE, and return whether that CLI exists and uses BuildKit."""
    try:
        done = subprocess.run(probe, env=environment, stdin=subprocess.DEVNULL, capture_output=True, check=False)
    except FileNotFoundError:
        return False
    return build_script.shows_buildkit(done.stdout.decode(errors="replace"))


@contextlib.contextmanager
def pack_context(subject: str, build: Build, script: str = "") -> Iterator[IO[bytes]]:
    """Yield the archive of a build's files, or of a folder. With `script`, it is the input of RUN_SCRIPT."""
    with tempfile.TemporaryFile() as archive:
        try:
            if encoded := os.fsencode(script):
                archive.write(b"%d\n%b" % (len(encoded), encoded))
            if build.context:
                build.context.pack(archive)
        except OSError as error:
            raise ClientError(f"cannot pack the files of {subject}: {error}") from None
        archive.seek(0)
        yield archive


@contextlib.contextmanager
def copy_context(recipe: Recipe, build: Build, command: list[str], has_buildkit: bool) -> Iterator[list[str]]:
    """Copy a build's files for this machine's CLI, and yield the command with the paths of the copies."""
    omissions: list[str] = []
    if not has_buildkit:
        build_script.require_classic_support(recipe, "this machine")
        command, omissions = build_script.adapt_to_classic(recipe, command)
    if not isinstance(build.context, Context):
        yield command
        return
    with tempfile.TemporaryDirectory(prefix="swarm-build.", dir=_choose_temporary_folder()) as root:
        try:
            build.context.copy(root)
            for path in omissions:
                with contextlib.suppress(FileNotFoundError):
                    os.unlink(f"{root}/{path}")
            # BuildKit finds the files of the last build by the name of the context's folder.
            identity = recipe["tags"][0] if keeps_nanoseconds(root) else root
            context = f"{root}/swarm-{hashlib.sha256(os.fsencode(identity)).hexdigest()[:16]}"
            os.rename(f"{root}/{CONTEXT}", context)
        except OSError as error:
            raise ClientError(f"cannot copy the files of {recipe['tags'][0]} to {root}: {error}") from None
        yield [word.replace(f"{FILES}/{CONTEXT}", context).replace(FILES, root) for word in command]


def _choose_temporary_folder() -> str | None:
    """Return a folder that the docker CLI can read. A snap has its own /tmp, and the usual one may be in memory."""
    is_snap = os.path.basename(os.path.realpath(shutil.which("docker") or "docker")) == "snap"
    preferred = os.path.expanduser("~/snap/docker/common") if is_snap else os.environ.get("TMPDIR") or "/var/tmp"
    return preferred if os.access(preferred, os.W_OK) else None


def export_docker_config() -> str:
    """Return a config.json with what this machine's CLI would send to the classic builder: its logins and proxies."""
    config, auths = registry_logins.read_docker_config(), {}
    for server in {*(config.get("auths") or ()), *(config.get("credHelpers") or ())}:
        with contextlib.suppress(registry_logins.LoginError):  # a build that needs this login says so
            if login := registry_logins.read_docker_login(registry_logins.normalize_registry(server)):
                pair = f"{login.username}:{login.password or ''}" if login.username else ""
                auth = base64.b64encode(pair.encode()).decode()
                auths[server] = {"auth": auth, "identitytoken": login.identity_token}
    return json.dumps({"auths": auths, "proxies": config.get("proxies")})
