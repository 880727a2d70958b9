"""Recognizes that a registry has refused a login. Pure.

Docker Hub and others refuse an expired login even for a public image, so pulls and lookups ask once more without it.
That opens nothing: the second request names the same image, and gets only what a request without a login gets anyway.
"""

from __future__ import annotations

from .origins import Failure, failure_of

# The containerd store words a 401 like the first, and passes on the status line of a 403 without a body.
_OTHER_SIGNS = ("authentication required", "403 forbidden")


def is_login_refused(status: int, message: str) -> bool:
    """Return whether the engine's error for a request with a login may be the fault of that login."""
    return failure_of(status, message) is Failure.DENIED or any(sign in message.lower() for sign in _OTHER_SIGNS)
