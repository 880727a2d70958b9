"""A container outside the cluster that can write to a managed volume is a problem."""

import pytest
from msgspec.structs import replace

from swarm_agent.manager.volumes.reports import bounded
from swarm_agent.model.volume.volume_api import VolumeInfo
from swarm_agent.model.volume.volume_messages import ForeignWriter, Found, VolumeReport
from swarm_agent.status.writers import find_problems
from tests.unit.status import kit
from tests.unit.status.test_volumes_and_routes import World


@pytest.mark.parametrize(
    ("writer", "severity"),
    [
        (ForeignWriter("old", is_copy=True, runs=True), "bad"),
        (ForeignWriter("old", is_copy=True, starts_at_boot=True), "bad"),
        (ForeignWriter("old", is_copy=True), "warning"),
        (ForeignWriter("old", runs=True), "warning"),
    ],
)
async def test_the_problem_names_the_container_and_its_host(writer, severity):
    world = await World().start()
    await world.put(kit.report("n2", replace(kit.marked("rows", 5000), writers=[writer])))
    world.look()
    [problem] = world.tracker.state(kit.NOW).summary.problems
    assert (problem.name, problem.severity) == ("rows", severity) and "old on host2" in problem.reason


def test_the_only_writer_of_a_volume_without_services_is_no_problem():
    assert find_problems(VolumeInfo(writers={"host2": [ForeignWriter("db", runs=True)]})) == []


def test_writers_are_limited():
    report = VolumeReport([Found("rows", writers=[ForeignWriter("old")] * 100)])
    assert len(bounded(report).volumes[0].writers) == 3
