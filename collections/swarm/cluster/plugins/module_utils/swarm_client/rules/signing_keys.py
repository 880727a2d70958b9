"""Recognises the names of signing keys and of administrators' passwords. No I/O."""

from __future__ import annotations

import re

from .programs import name_program

_FRAMEWORKS = ("app", "nextauth", "django", "flask", "rails", "payload")
_OWN_KEY = re.compile(r"secret|secret_key|app_keys?|signing_key|(access|refresh)_token_secret")
"""After another prefix than the program's own, these are commonly keys for another site's API."""
_ANY_KEY = re.compile(
    r"(\w+_)?((jwt|session|cookie)_(secret|key|secret_key|signing_key)|secret_key_base|admin_(password|token|secret))"
    r"|(\w+_)?(auth_secret|auth_secret_key|master_key|encryption_key)|wordpress_(secure_)?(auth|logged_in)_key"
)


def is_signing_key(name: str, service: str = "", image: str = "") -> bool:
    """Return whether an empty value commonly lets a visitor sign in. An empty key for another site's API does not.

    A program's own variables may begin with a word of its service's or its image's name."""
    name = re.sub(r"[-_]+", "_", name.lower())
    own_words = re.split(r"[-_.]", f"{service.lower()}-{name_program(image)}")
    prefixes = ["", *(f"{word}_" for word in (*_FRAMEWORKS, *own_words))]
    return bool(_ANY_KEY.fullmatch(name)) or any(_OWN_KEY.fullmatch(name.removeprefix(it)) for it in prefixes)
