"""Entries for a link that this host does not have."""

import pytest

from swarm_agent.network.kernel import links, rtnetlink
from swarm_agent.network.plan.diff import Remove, Set
from swarm_agent.system.netlink import NetlinkSocket

MAC = "02:42:0a:00:01:05"
ENTRIES = [
    Set("neighbours", ("nosuchlink0", "10.0.1.5"), MAC),
    Set("fdb", ("nosuchlink0", MAC), "192.0.2.1"),
    Set("routes", (7946, "10.0.1.0/24"), ("10.0.1.5", "nosuchlink0")),
]


@pytest.mark.parametrize("entry", ENTRIES, ids=lambda entry: entry.table)
def test_the_error_names_the_missing_link(entry: Set) -> None:
    with NetlinkSocket() as kernel:
        [error] = rtnetlink.execute(kernel, [entry])
    assert error is not None and error.strerror == "this host has no link nosuchlink0"


@pytest.mark.parametrize("entry", ENTRIES[:2], ids=lambda entry: entry.table)
def test_the_entries_of_a_missing_link_count_as_removed(entry: Set) -> None:
    with NetlinkSocket() as kernel:
        [error] = rtnetlink.execute(kernel, [Remove(entry.table, entry.key)])
    assert error is not None and error.errno in links.ALREADY_GONE
