"""Names the config that locks a move from Compose. A client holds it, and managers look whether it is alive."""

from __future__ import annotations

import hashlib


def name_lock(stack: str) -> str:
    """Return the name of a move's lock. A config's name has up to 64 characters, so a long one ends in a hash."""
    if len(stack) > 52:
        stack = f"{stack[:35]}.{hashlib.sha256(stack.encode()).hexdigest()[:16]}"
    return f"{stack}.move-lock"
