"""The suite that has to pass on every supported engine: `make engines` runs it on each, and writes the docs' table.

A test's marker `row` names its row in that table (tests/engines/matrix.py).
"""

from tests.support.new_hosts import lab

__all__ = ["lab"]
