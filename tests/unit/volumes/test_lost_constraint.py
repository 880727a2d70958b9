"""An update that frees a service from the host of its unmanaged data gets a warning."""

import pytest

from swarm_agent.manager.volumes.unmanaged import on_declaration
from swarm_agent.model.objects import Service
from swarm_agent.model.specs import ContainerSpec, Mount, Placement, ServiceSpec, TaskSpec
from tests.unit.status.test_tracker import World

FOLDER = Mount(type="bind", source="/srv/files", target="/data")
VOLUME = Mount(type="volume", source="files", target="/data")
PIN = "node.hostname == host2"


def make_spec(mount, constraints, labels):
    task = TaskSpec(container_spec=ContainerSpec(mounts=[mount]), placement=Placement(constraints=constraints))
    return ServiceSpec(name="store", labels=labels, task_template=task)


@pytest.mark.parametrize(
    ("mount", "before", "after", "labels", "warns"),
    [
        (FOLDER, [PIN], [], {}, True),
        (FOLDER, [PIN, "node.role==worker"], ["node.role==worker"], {}, True),
        (VOLUME, [PIN], [], {}, True),
        (FOLDER, [PIN], [PIN], {}, False),
        (FOLDER, [], [], {}, False),
        (FOLDER, [PIN], [], {"swarm.volumes": "local"}, False),
        (VOLUME, [PIN], [], {"swarm.volumes": "managed"}, False),
        (Mount(type="bind", source="/etc/localtime", read_only=True), [PIN], [], {}, False),
        (Mount(type="tmpfs", target="/tmp"), [PIN], [], {}, False),
    ],
)
async def test_the_loss_of_a_host_constraint(mount, before, after, labels, warns):
    world = await World().start()
    service = Service(id="store", spec=make_spec(mount, after, labels), previous_spec=make_spec(mount, before, labels))
    warnings = on_declaration(world.store.view(), service)
    assert [PIN in text and mount.source in text for text in warnings] == [True] * warns
