"""Which services the duties about the default for volumes name."""

import pytest

from swarm_client.deploy.data.unlabelled import find_adopted, find_undecided


def service(name="db", replicas=1, labels=(), on=(), **mount):
    container = {"Mounts": [{"Type": "volume", "Source": "data", "Target": "/d", **mount}]}
    return {
        "Name": name,
        "Labels": dict(labels),
        "Mode": {"Replicated": {"Replicas": replicas}} if replicas else {"Global": {}},
        "TaskTemplate": {"ContainerSpec": container, "Placement": {"Constraints": list(on)}},
    }


@pytest.mark.parametrize(
    ("specs", "adopted", "undecided"),
    [
        ([service()], ["db"], []),
        ([service(replicas=3, Source="d{{.Task.Slot}}")], ["db"], []),
        ([service(replicas=3)], [], []),
        ([service(ReadOnly=True)], [], []),
        ([service(VolumeOptions={"DriverConfig": {"Options": {"type": "nfs"}}})], [], []),
        ([service(labels={"swarm.volumes": "local"})], [], []),
        ([service(), service("agent", replicas=None, ReadOnly=True)], [], ["db"]),
        ([service(on=["node.hostname==a"]), service("web", replicas=2)], [], []),
        ([service(replicas=2, labels={"swarm.task.compose": "true"}, on=["node.role==worker"])], [], ["db"]),
        ([service(replicas=2, labels={"swarm.task.compose": "true"}, on=["node.hostname==a"])], [], []),
    ],
)
def test_each_service_is_adopted_asked_or_left_alone(specs, adopted, undecided):
    assert (list(find_adopted(specs)), list(find_undecided(specs))) == (adopted, undecided)
