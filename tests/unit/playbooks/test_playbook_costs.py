"""What a run costs the controller, as counts."""

import pytest

FILTERS = "project/collections/ansible_collections/swarm/cluster/plugins/filter"


@pytest.mark.parametrize("limit", [(), ("--limit", "one")])
def test_a_run_loads_the_filters_once(fleet, limit):
    loads = fleet.folder / "loads"
    with (fleet.folder / FILTERS / "planning.py").open("a") as source:
        source.write(f"\nwith open('{loads}', 'a') as loads: loads.write('.')\n")
    fleet.add("one", member=True)
    assert fleet.play("site.yml", *limit).code == 0
    assert loads.read_text() == "."
