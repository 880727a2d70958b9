"""What the prediction of a loss says about the quorum, data, images and names. sim/test_loss.py covers the tasks."""

from __future__ import annotations

import re

import pytest
from msgspec.structs import replace

from swarm_agent.manager.control.volume_rules import check_service
from swarm_agent.manager.loss.report import predict
from swarm_agent.manager.loss.simulation import copy_of
from swarm_agent.model.errors import InvalidArgument
from swarm_agent.model.image.image_copies import LOCAL, ImageRecord, key_of
from swarm_agent.model.objects import Cluster, NodeStatus
from swarm_agent.model.routing.route_messages import FloatingAddress, FloatingState
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.specs import Mount, Replicated, ResourceRequirements, Resources, ServiceMode, SwarmSpec
from tests.unit.api.kit import make_node
from tests.unit.status import kit

A, B, C = (
    replace(make_node(name, name, role="manager"), status=NodeStatus(state="ready", addr=f"192.0.2.{number}"))
    for number, name in enumerate("abc", 1)
)


def report(*objects, names=None, **options):
    """A later object replaces one of the three managers."""
    return predict([A, B, C, *objects], names or {}, kit.NOW, **options)


def lose_a(*objects, **options):
    [host] = (host for host in report(*objects, **options).hosts if host.id == "a")
    assert all(one.remedy and one.cost for one in host.findings if one.severity != "ok")
    return {one.kind: f"{one.severity}: {one.text}" for one in host.findings}


def changed(pair, **fields):
    service, task = pair
    template = replace(task.spec, **fields)
    return replace(service, spec=replace(service.spec, task_template=template)), replace(task, spec=template)


def test_three_managers_cope_with_a_stateless_service():
    assert report(*kit.running("web", "a")).summary == "The cluster copes with the loss of any one host"


def test_the_only_manager_with_a_volume_costs_everything():
    told = report(make_node("b", "b"), make_node("c", "c"), kit.volume("data", A), *kit.running("web", "a"))
    assert told.summary == "Losing a would cost the quorum, all data of volume data, the cluster's state and 1 more"
    assert [host.severity for host in told.hosts] == ["bad", "ok", "ok"]


def test_a_manager_that_is_down_already_counts():
    found = lose_a(replace(C, status=NodeStatus(state="down")), *kit.running("web", "a"))
    assert re.search(r"^bad: .* 1 of 3", found["quorum"])
    assert found["service"] == "bad: web stops: without a quorum, no task is replaced"


def test_tasks_that_move_share_the_free_room_and_a_drained_host_has_none():
    large = ResourceRequirements(reservations=Resources(memory_bytes=3 << 29))
    both = [one for name in ("x", "y") for one in changed(kit.running(name, "a"), resources=large)]
    assert report(*both).severity == "ok"
    [host] = report(*both, replace(C, spec=replace(C.spec, availability="drain")), only=A).hosts
    assert [one.tasks for one in host.findings if one.kind == "service"] == [0, 1]
    assert "insufficient resources" in host.findings[0].text


@pytest.mark.parametrize(("disk", "text"), [("", "7 hours old"), ("a", "no backup")])
def test_a_backup_counts_only_if_it_survives(disk, text):
    state = kit.backups("data", 7 * kit.HOUR)
    state = replace(state, snapshots=[replace(state.last, hostname=disk)])
    found = lose_a(kit.volume("data", A), state, *kit.running("db", "a", volume="data"))
    assert text in found["volume"]
    assert found["service"] == "bad: db stops: a task waits for the data of data"


def test_data_that_is_not_managed_is_named_unless_it_need_not_last():
    assert re.search(r"^bad: volume data .*not managed", lose_a(*kit.running("db", "a", volume="data"))["volume"])
    assert "volume" not in lose_a(*kit.running("db", "a", {"swarm.volumes": "local"}, "data"))
    pair = kit.running("web", "a")
    mounts = [Mount(type="bind", source=path, target=path) for path in ("/srv/uploads", "/var/run/docker.sock")]
    bound = changed(pair, container_spec=replace(pair[1].spec.container_spec, mounts=mounts))
    assert report(*bound).summary == "Losing a would cost the files in /srv/uploads"


@pytest.mark.parametrize(("spares", "severity"), [(["a"], "bad"), (["a", "b"], "ok")])
def test_a_task_moves_only_if_its_image_survives(spares, severity):
    record = ImageRecord(id=key_of("web:1"), reference="web:1", origin=LOCAL, spares=spares)
    found = lose_a(record, *kit.running("web", "a"))
    assert found["service"].startswith(severity) and ("image" in found) == (severity == "bad")


@pytest.mark.parametrize(
    ("addresses", "standby", "text"),
    [
        ([1], "standby", r"^bad: x\.test .*only"),
        ([1, 2], "standby", r"^warning: x\.test also"),
        ([2], "standby", r"^ok: x\.test .*other routers"),
        ([100], "standby", r"^ok: x\.test points .*floating"),
        ([100], "stopped", r"^bad: x\.test .*only"),
        ([77], "standby", r"^warning: x\.test .*192\.0\.2\.77"),
        ([], "standby", r"^ok: x\.test .*tests"),
        ([], "stopped", r"^warning: .*resolve x\.test"),
    ],
)
def test_a_name_is_judged_by_its_addresses(addresses, standby, text):
    def router(node, share):
        node, state = kit.router(node)
        floating = FloatingAddress("192.0.2.100", FloatingState(share))
        return node, replace(state, report=replace(state.report, floating=floating))

    names = {"x.test": [f"192.0.2.{number}" for number in addresses]}
    assert re.search(text, lose_a(*router(A, "holds"), *router(B, standby), names=names)["name"])
    assert lose_a(*router(A, "holds"), *router(B, standby), names={"x.org": []})["name"].startswith("warning")
    assert lose_a(*router(A, "holds"), names=names)["name"] == "bad: x.test loses its only router"


def test_no_move_is_promised_where_images_are_not_copied():
    web, record = kit.running("web", "a"), ImageRecord(id=key_of("web:1"), origin=LOCAL, engines=["a", "c"])
    drained = replace(C, spec=replace(C.spec, availability="drain"))
    cluster = Cluster(id="c", spec=SwarmSpec(labels={"swarm.images": "off"}))
    assert report(*web, record, drained, cluster).summary == "Losing a would cost perhaps service web"


def test_the_line_of_a_stack_speaks_of_that_stack_alone():
    objects = (*kit.running("web", "a", {STACK: "shop"}), *kit.running("db", "a", volume="data"), kit.volume("data", A))
    assert report(*objects).severity == "bad"
    assert report(*objects, stack="shop").summary == "Stack shop copes with the loss of any one host"


def test_hosts_that_were_not_checked_are_never_called_safe():
    told = report(has_time=lambda: False)
    assert (told.severity, told.summary) == (
        "warning",
        "The cluster copes with the loss of a; 2 hosts were not checked",
    )


REPLICATES = {"swarm.volumes": "managed", "swarm.volumes.replicated": "true"}


def slots(*hosts, labels=REPLICATES):
    """The service db with one slot and its volume on each of these hosts."""
    service, task = kit.running("db", "", labels, "db-{{.Task.Slot}}")
    mode = ServiceMode(replicated=Replicated(replicas=len(hosts)))
    objects = [replace(service, spec=replace(service.spec, mode=mode))]
    for slot, host in enumerate(hosts, 1):
        objects += [replace(task, id=f"db{slot}", slot=slot, node_id=host.id), kit.volume(f"db-{slot}", host)]
    return objects


def test_slots_that_replicate_each_other_cost_nothing_only_with_the_label():
    assert report(*slots(A, B, C)).summary == "The cluster copes with the loss of any one host"
    assert report(*slots(A, B, C, labels={"swarm.volumes": "managed"})).summary.startswith("Losing a would cost volume")


@pytest.mark.parametrize(("hosts", "severity"), [([A], "bad"), ([A, A, A], "bad"), ([A, A, B], "warning")])
def test_the_label_does_not_help_slots_that_share_a_host(hosts, severity):
    found = lose_a(*slots(*hosts))
    assert found["volume"].startswith(severity) and found["service"].startswith(severity)


def test_the_label_does_not_help_while_another_slot_is_down():
    worker = replace(make_node("d", "d"), status=NodeStatus(state="down"))
    assert re.search(r"too few .*slots", lose_a(worker, *slots(A, B, worker))["volume"])


def test_the_label_covers_no_volume_of_a_former_slot():
    [host] = report(*slots(A, B, C), kit.volume("db-4", A), only=A).hosts
    assert [(one.name, one.severity) for one in host.findings if one.kind == "volume"] == [
        ("db-4", "bad"),
        ("db-1", "ok"),
    ]


@pytest.mark.parametrize(
    ("labels", "volume", "text"),
    [
        ({**REPLICATES, "swarm.volumes.replicated": "3"}, "db-{{.Task.Slot}}", r"swarm\.volumes\.replicated: '3'"),
        (REPLICATES, "db", r"swarm\.volumes\.replicated .*Task\.Slot.*swarm\.volumes=managed"),
        (
            {"swarm.volumes.replicated": "true"},
            "db-{{.Task.Slot}}",
            r"swarm\.volumes\.replicated .*Task\.Slot.*swarm\.volumes=managed",
        ),
    ],
)
def test_the_label_is_refused_where_it_has_no_effect(labels, volume, text):
    view = copy_of([A]).view()
    with pytest.raises(InvalidArgument, match=text):
        check_service(view, kit.running("db", "a", labels, volume)[0].spec)
