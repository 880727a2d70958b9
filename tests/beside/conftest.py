"""Gives the tests of this folder the `lab` fixture."""

from tests.support.new_hosts import lab

__all__ = ["lab"]
