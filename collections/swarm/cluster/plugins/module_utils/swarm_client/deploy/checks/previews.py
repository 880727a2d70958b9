"""The checks of a preview that only the deploying machine can make. No I/O."""

from __future__ import annotations

from collections.abc import Iterator

from ...resources.inputs import CHECKOUT
from ...rules.findings import Finding, Kind, Severity
from ..changes import INVALID
from ..desired import LOCAL, Desired, Options

UNTRACKED = Kind(
    "untracked", Severity.CONSENT, "the file", "A preview would get an env file, secret or mounted file that git lacks."
)


def check_preview(desired: Desired, options: Options) -> Iterator[Finding]:
    """Yield the files that may have production's values, and the builds that would need production's image names."""
    uses = (it for it in desired.variables.get("uses", []) if options.origin.inputs.sources.get(it["name"]) == CHECKOUT)
    named = {it.get("file") or it["name"] for it in uses}
    for file in sorted(named.union(options.origin.private_paths)):
        fact, remedy = f"{file} is not in git, so it may have production's values", "Deploy from a fresh clone."
        if file not in named:
            fact += ", and a build or a mounted folder would copy it"
            remedy = "For a build, list it in .dockerignore. Or deploy from a fresh clone."
        yield Finding(UNTRACKED, file, fact, remedy)
    for recipe in (it for it in desired.builds.values() if it["bases"] and options.builder != LOCAL):
        fact = f"{recipe['tags'][0]} is built on another image of the project, whose name on a host is production's"
        yield Finding(INVALID, desired.name, fact, "Use --builder local (builder in Ansible).")
