"""Keeps an env file that is made from the stored variables from losing variables of the deployed file. No I/O."""

from __future__ import annotations

import codecs
import re
from collections.abc import Iterator

from ..changes import Plan
from ..desired import ALLOW_EMPTY, OWN_HEADER, STAND_IN_HEADER, Desired, Options
from ..state import State
from .spec_parts import read_both_versions

_ENTRY = re.compile(
    r"""^[ \t]*(?:export[ \t]+)?([\w.-]+)[ \t]*=[ \t]*("(?:[^"\\]|\\.)*"|'[^']*'|[^\r\n]*)""", re.MULTILINE | re.DOTALL
)


def read_entries(text: str) -> dict[str, str]:
    """Return the variables of an env file that have a value, without the quotes around it."""
    data = text.encode(errors="surrogateescape")
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        text = data.decode("utf-16", errors="replace")
    text = re.sub(r"\r\n?", "\n", text.removeprefix("\ufeff"))
    return {name: bare for name, value in _ENTRY.findall(text) if (bare := value.partition(" #")[0].strip(" '\""))}


def find_refusals(desired: Desired, state: State, options: Options, plan: Plan) -> Iterator[str]:
    """Yield a refusal for each file that would lose variables which were never stored."""
    if options.allow_empty or not desired.variables.get("has_stored"):
        return
    for short, change in plan.services.items():
        deployed, planned = read_both_versions(change, state, plan)
        for part, text in planned.items():
            if not part.startswith("file ") or not text.startswith(STAND_IN_HEADER):
                continue
            own = deployed.get(part, "")
            if own.startswith(STAND_IN_HEADER):  # `swarm env rm` may delete the others
                own = own.partition(f"\n{OWN_HEADER}\n")[2]
            lost = sorted(read_entries(own).keys() - read_entries(text).keys())
            if names := [name for name in lost if not name.startswith("COMPOSE_")]:
                plan.lost_variables.update(names)
                fact = f"the {part} would lose {', '.join(names)}, which the cluster does not store"
                yield desired.prefix_place(
                    short, "Mounts", f"{fact}. Run `swarm env import FILE`, or deploy with {ALLOW_EMPTY}."
                )
