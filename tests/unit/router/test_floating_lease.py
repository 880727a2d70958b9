"""When a router counts as connected to its cluster."""

import pytest

from swarm_agent.router.floating import has_majority


@pytest.mark.parametrize(
    ("managers", "verdict"),
    [
        ([True, True, False], True),
        ([True, False, False], False),
        ([True, False], False),
        ([True, None, None], None),  # the agent has just restarted
        ([True, None, False], None),
        ([], None),
    ],
)
def test_unknown_managers_neither_renew_nor_end_the_lease(managers, verdict):
    assert has_majority(managers) is verdict
