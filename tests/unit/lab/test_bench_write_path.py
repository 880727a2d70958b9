"""The benchmark names functions in strings, which no linter follows when a module moves."""

import pkgutil
from itertools import chain

import pytest

from tests.bench.write_path import DATA_PLANE, PARTS


@pytest.mark.parametrize("name", [DATA_PLANE, *chain(*PARTS.values())])
def test_each_replaced_function_exists(name):
    assert callable(pkgutil.resolve_name(f"swarm_agent.{name}"))
