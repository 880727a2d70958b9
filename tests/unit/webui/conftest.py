"""The gateway tests reuse the front door fixtures of the API tests."""

from tests.unit.api.conftest import door, engine, swarm

__all__ = ["door", "engine", "swarm"]
