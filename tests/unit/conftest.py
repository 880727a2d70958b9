"""Settings for all unit tests."""

from __future__ import annotations

from hypothesis import settings

# The time that an example takes depends more on the machine than on the code.
settings.register_profile("untimed", deadline=None)
settings.load_profile("untimed")
