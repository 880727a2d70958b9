"""Refuses a new value for a secret that another tool has created, as `docker stack deploy` does.

Such a secret has no fingerprint, so the plan keeps it. Only a manager can compare its content.
"""

from __future__ import annotations

import base64
from collections.abc import Iterator

from ...api.client import Client
from ...resources import blobs
from ...rules.findings import Finding
from ..changes import INVALID
from ..desired import Desired, Options
from ..state import State
from .objects import choose_version


def check_foreign_secrets(client: Client, desired: Desired, state: State, options: Options) -> Iterator[Finding]:
    """Yield each secret whose declared value the deployment would ignore. Raises ClientError."""
    foreign = [name for name, it in state.blobs["secret"].items() if not blobs.has_fingerprint(it)]
    stems = {*foreign, *map(blobs.strip_version, foreign)}
    for key, entry in desired.secrets.items():
        if entry["external"] or entry["name"] not in stems:
            continue
        found, verdict = choose_version("secret", key, desired, state, options)
        data = base64.b64decode(desired.contents[f"secrets/{key}"])
        if verdict == blobs.UNKNOWN and not blobs.has_content(client, found, data):
            name = found["Spec"]["Name"]
            fact = (
                f"{desired.places[f'secrets/{key}']}: secret {name} has other content, and another tool has created it"
            )
            yield Finding(INVALID, name, fact, "To use the new value, give the secret another name.")
