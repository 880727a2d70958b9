"""Real Compose is the oracle: one project runs under it on host2, and in a cluster on host1. Both get the same events.

Whatever a program can observe is equal, or is a row of swarm_client/rules/compose_differences.py. At the end the
project moves from Compose into a cluster on host2, which must be no more to it than Compose's restart.
"""

from concurrent.futures import ThreadPoolExecutor

import pytest
from ansible_collections.swarm.lab.plugins.module_utils.releases import NEWEST

from tests.support.oracle import rows, sides

pytestmark = [pytest.mark.lab(count=2, engine=NEWEST), pytest.mark.timeout(1500)]

EVENTS = ("start", "crash", "sicken", "restart", "reboot")


def live_through(side):
    side.prepare()
    return {event: getattr(side, event)() for event in EVENTS}


def test_each_difference_has_a_row_and_each_row_a_difference(lab, tmp_path):
    folder = sides.write_project(tmp_path / "oracle")
    compose = sides.Compose(lab.host("host2"), lab.home)
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(live_through, sides.Cluster(lab.host("host1"), folder))
        theirs = live_through(compose)
        moved = sides.Cluster(compose.host, folder).move_from(compose)
        ours = running.result()

    lines = [line for event in EVENTS for line in rows.compare(event, theirs[event], ours[event])]
    lines += rows.compare("move", theirs["restart"], moved)
    problems = [f"no row: {it}" for it in rows.list_unexplained(lines)]
    problems += [f"not observed: {it}" for it in rows.list_unobserved(lines)]
    assert not problems, "\n".join(problems)
