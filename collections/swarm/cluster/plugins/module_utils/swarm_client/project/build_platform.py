"""`--platform`: the platform of the builds whose services name none.

It is not part of a build's digest. So a machine that needs the option and one that does not share their builds."""

from __future__ import annotations

import re
from dataclasses import replace

from ..api.errors import ClientError
from ..compose.translation import Translation

_ALIASES = {"linux/x86_64": "linux/amd64", "linux/aarch64": "linux/arm64"}
_PLATFORM = re.compile(r"linux/(amd64|arm64|arm|386|ppc64le|riscv64|s390x)(/v\d)?")


def set_platform(found: Translation, platform: str | None, no_build: bool) -> Translation:
    """Return the project with this platform as the default of its builds. Raises ClientError."""
    if platform is None:
        return found
    platform = _ALIASES.get(platform, platform)
    if not _PLATFORM.fullmatch(platform):
        raise ClientError(f"{platform[:60]!r} is not a platform", remedy="name one, such as linux/amd64 or linux/arm64")
    if no_build:
        raise ClientError("a platform is for builds, so it cannot be combined with --no-build (no_build in Ansible)")
    recipes = dict(found.desired["builds"])
    for digest, recipe in recipes.items():
        if not recipe["folder"] and not any(word.startswith("--platform=") for word in recipe["arguments"]):
            arguments = [f"--platform={platform}", *recipe["arguments"]]
            recipes[digest] = {**recipe, "arguments": arguments, "platform": platform}
    return replace(found, desired={**found.desired, "builds": recipes})
