"""Plain containers on cluster networks: their attachment tasks, and how a node handles them."""

from __future__ import annotations

import asyncio
from typing import Any

import msgspec
import pytest

from swarm_agent.dataplane.attachments import Attachments
from swarm_agent.model.errors import Forbidden, NoLeader, NotFound, PermissionDenied, UnknownError
from swarm_agent.model.network.rows import EndpointRow
from swarm_agent.model.objects import Network, NetworkAttachment, Task, TaskStatus
from swarm_agent.model.session import Assignments
from swarm_agent.model.specs import NetworkAttachmentSpec, NetworkSpec, TaskSpec
from swarm_agent.model.states import TaskState
from swarm_agent.rpc.server import attachment_calls
from swarm_agent.system.engine import EngineRefusal
from swarm_agent.worker.engine_calls import Container, ListedContainer
from tests.memory_store import memory_store
from tests.support.waiting import until

replace = msgspec.structs.replace
NETWORK = Network(id="net1", spec=NetworkSpec(name="open", attachable=True, scope="swarm"))
TASK_ID = "t" * 25


def placed(task: Task, container: str = "") -> Task:
    """The task after the allocator and the scheduler have processed it."""
    spec = replace(task.spec, network_attachment_spec=NetworkAttachmentSpec(container_id=container))
    return replace(
        task,
        spec=spec,
        status=TaskStatus(state=TaskState.ASSIGNED),
        networks_attachments=[NetworkAttachment(network=NETWORK, addresses=["10.0.1.7/24"])],
    )


@pytest.fixture
async def store():
    store = memory_store()
    networks = (NETWORK, Network(id="net2", spec=NetworkSpec(name="closed")))
    await store.update(lambda tx: [tx.create(network) for network in networks])
    yield store
    await store.close()


async def test_attach_returns_when_the_task_has_an_address(store):
    waiting = asyncio.create_task(attachment_calls.attach(store, TASK_ID, "n1", "open"))
    await until(lambda: store.view().get(Task, TASK_ID), every=0)
    made = store.view().get(Task, TASK_ID)
    assert (made.node_id, made.service_id, made.desired_state) == ("n1", "", TaskState.RUNNING)
    assert attachment_calls.is_attachment(made) and made.spec.networks[0].target == "net1"
    await store.update(lambda tx: tx.update(placed(tx.get(Task, TASK_ID))))
    assert (await waiting).networks_attachments[0].addresses == ["10.0.1.7/24"]


async def test_a_requested_address_that_is_in_use_has_a_shorter_timeout(store, monkeypatch):
    monkeypatch.setattr(attachment_calls, "ADDRESS_TIMEOUT", 0.05)
    waiting = asyncio.create_task(attachment_calls.attach(store, TASK_ID, "n1", "open", "10.0.1.9"))
    await until(lambda: store.view().get(Task, TASK_ID), every=0)
    made = store.view().get(Task, TASK_ID)
    assert made.wanted_address == "10.0.1.9"
    await store.update(lambda tx: tx.update(replace(made, status=TaskStatus(state=TaskState.NEW, err="it is in use"))))
    with pytest.raises(UnknownError, match="it is in use"):
        await waiting
    assert store.view().get(Task, TASK_ID) is None


async def test_a_failed_attach_leaves_no_task(store, monkeypatch):
    monkeypatch.setattr(attachment_calls, "TIMEOUT", 0.05)
    for term, error, text in (
        ("closed", PermissionDenied, "network closed not manually attachable"),
        ("nowhere", NotFound, "network nowhere not found"),
        ("open", UnknownError, "context deadline exceeded"),
    ):
        with pytest.raises(error, match=text):
            await attachment_calls.attach(store, TASK_ID, "n1", term)
    assert store.view().all(Task) == []


async def test_a_node_may_change_only_its_own_attachments(store):
    await store.update(lambda tx: attachment_calls.create_attachment(tx, TASK_ID, "n1", "open"))
    service_task = Task(id="s" * 25, node_id="n2")
    await store.update(lambda tx: tx.create(service_task))
    for task_id in (TASK_ID, service_task.id):
        with pytest.raises(Forbidden):
            await store.update(lambda tx, task_id=task_id: attachment_calls.release(tx, task_id, "n2"))
        with pytest.raises(Forbidden):
            await store.update(lambda tx, task_id=task_id: attachment_calls.bind(tx, task_id, "n2", "c"))
    await store.update(lambda tx: attachment_calls.bind(tx, TASK_ID, "n1", "c0ffee"))
    assert store.view().get(Task, TASK_ID).spec.network_attachment_spec.container_id == "c0ffee"
    await store.update(lambda tx: attachment_calls.release(tx, TASK_ID, "n1"))
    await store.update(lambda tx: attachment_calls.release(tx, TASK_ID, "n1"))  # twice is fine
    with pytest.raises(UnknownError):
        await store.update(lambda tx: attachment_calls.bind(tx, TASK_ID, "n1", "c"))


async def test_attachments_per_node_and_network_are_limited(store):
    def take(tx, node_id, count):
        for number in range(count):
            attachment_calls.create_attachment(tx, f"{node_id}{number:023}", node_id, "open")

    await store.update(lambda tx: take(tx, "n1", attachment_calls.MAX_ATTACHMENTS))
    with pytest.raises(PermissionDenied, match=r"100 containers .*network open"):
        await store.update(lambda tx: attachment_calls.create_attachment(tx, TASK_ID, "n1", "open"))
    await store.update(lambda tx: take(tx, "n2", 1))


class Plane:
    """A fake data plane, engine and leader. It records rows and requests, and holds some containers."""

    def __init__(self) -> None:
        self.rows: dict[str, EndpointRow] = {}
        self.containers: dict[str, Container] = {}
        self.asked: list[tuple[str, Any]] = []
        self.changed: asyncio.Queue[None] = asyncio.Queue()
        self.inside: dict[str, int] = {}
        self.resolv_conf = ""
        self.networks = []
        self.steady = asyncio.Lock()

    async def attach(self, network_id: str) -> str:
        return "open"

    @property
    def names(self) -> Plane:
        return self

    def resolvers(self, task: Task) -> list[str]:
        return ["10.0.1.2"]

    def dns_server(self, address: str) -> str:
        return "10.0.1.2" if address == "10.0.1.7" else ""

    def set_way_out(self, container_id: str, way_out: bool) -> None:
        pass

    def forward_to_engine(self, address: str, pid: int) -> None:
        self.inside = {address: pid} if pid else {}

    async def list_containers(self, labels: list[str]) -> list[ListedContainer]:
        return [ListedContainer(one) for one in self.containers]

    async def activate(self, row: EndpointRow) -> None:
        self.rows[row.task_id] = row

    async def deactivate(self, task_id: str) -> None:
        pass

    async def withdraw(self, task_id: str) -> None:
        self.rows.pop(task_id)

    async def ask(self, path: str, body: bytes) -> bytes:
        message = msgspec.json.decode(body)
        self.asked.append((path, message))
        if path != attachment_calls.ATTACH:
            return b"{}"
        return msgspec.json.encode(attachment_calls.AttachAnswer(placed(attachment(id=message["task_id"]))))

    async def inspect(self, container: str) -> Container:
        if container not in self.containers:
            raise EngineRefusal(404, "No such container")
        return self.containers[container]

    async def events(self, labels: list[str], *actions: str) -> Any:
        while True:
            yield await self.changed.get()

    def has(self, container: str, *, running: bool = True, ip: str = "10.0.1.7", mac: str = "") -> None:
        told = {
            "Id": container,
            "Name": "/box",
            "State": {"Running": running, "Pid": 7},
            "ResolvConfPath": self.resolv_conf,
            "NetworkSettings": {
                "Networks": {
                    "open": {
                        "IPAddress": "",
                        "IPAMConfig": {"IPv4Address": ip},
                        "MacAddress": mac,
                        "Aliases": ["pair"],
                    },
                    "bridge": {"IPAddress": "172.17.0.2", "IPAMConfig": None, "Aliases": None},
                }
            },
        }
        self.containers[container] = msgspec.convert(told, Container)
        self.changed.put_nowait(None)


def attachment(**fields: Any) -> Task:
    return Task(node_id="n1", spec=TaskSpec(runtime=attachment_calls.RUNTIME), **fields)


@pytest.fixture
async def plane():
    return Plane()


@pytest.fixture
async def attachments(plane):
    reported: list[Any] = []
    made = Attachments(plane, plane, plane.ask, reported.extend)
    made.reported = reported
    await made.start()
    yield made
    await made.stop()


def assigned(*tasks: Task, complete: bool = False) -> Assignments:
    return Assignments(complete=complete, tasks=list(tasks))


def released(plane: Plane) -> list[str]:
    return [body["task_id"] for path, body in plane.asked if path == attachment_calls.DETACH]


async def test_attachment_tasks_are_not_passed_to_the_worker(attachments):
    service_task = Task(id="s1")
    rest = attachments.assign(assigned(placed(attachment(id="a1"), "box1"), service_task, complete=True))
    assert (rest.tasks, rest.complete) == ([service_task], True)


async def test_a_running_container_is_announced_and_withdrawn_when_it_stops(attachments, plane):
    plane.has("box1")
    attachments.assign(assigned(placed(attachment(id="a1"), "box1")))
    await until(lambda: "a1" in plane.rows)
    row = plane.rows["a1"]
    assert (row.hostname, row.service_name, row.container_id) == ("box", "", "box1")
    assert (row.addresses[0].ip, row.addresses[0].mac, row.addresses[0].aliases) == (
        "10.0.1.7",
        "02:42:0a:00:01:07",
        ("pair",),
    )
    assert [update.status.state for update in attachments.reported] == [TaskState.RUNNING]
    plane.has("box1", running=False)
    await until(lambda: not plane.rows)
    assert released(plane) == []
    plane.has("box1")
    await until(lambda: plane.rows)


async def test_the_row_has_the_mac_that_the_engine_chose_at_each_start(attachments, plane):
    plane.has("box1", mac="5a:11:22:33:44:55")
    attachments.assign(assigned(placed(attachment(id="a1"), "box1")))
    await until(lambda: plane.rows)
    assert plane.rows["a1"].addresses[0].mac == "5a:11:22:33:44:55"
    plane.has("box1", mac="5a:66:77:88:99:aa")
    await until(lambda: plane.rows["a1"].addresses[0].mac == "5a:66:77:88:99:aa")


@pytest.mark.parametrize("accident", ["removed", "disconnected"])
async def test_an_attachment_is_released_when_its_container_is_removed_or_disconnected(attachments, plane, accident):
    plane.has("box1")
    attachments.assign(assigned(placed(attachment(id="a1"), "box1")))
    await until(lambda: plane.rows)
    if accident == "removed":
        plane.containers.clear()
        plane.changed.put_nowait(None)
    else:
        plane.has("box1", ip="10.0.2.9")
    await until(lambda: released(plane) == ["a1"])
    assert plane.rows == {}


async def test_an_attachment_is_kept_while_its_container_is_being_created(attachments, plane):
    place = await attachments.attach("open")
    assert (place.engine_network, place.ip, place.resolvers) == ("open", "10.0.1.7", ("10.0.1.2",))
    task = attachment(id=place.task_id)
    attachments.assign(assigned(placed(task)))
    plane.has("box1")
    await attachments.bind(place.task_id, "box1")
    await attachments.changed("box1")
    await asyncio.sleep(0.02)
    assert released(plane) == []
    attachments.assign(assigned(placed(task, "box1")))
    await until(lambda: place.task_id in plane.rows)


async def test_an_attachment_is_kept_when_it_is_bound_while_another_is_inspected(attachments, plane):
    """Regression: the node used the outdated task, which had no container yet, and released the attachment."""
    plane.has("box1")
    place = await attachments.attach("open")
    task = attachment(id=place.task_id)
    slow, looking = asyncio.Event(), asyncio.Event()
    inspect = plane.inspect

    async def inspect_slowly(container):
        looking.set()
        await slow.wait()
        return await inspect(container)

    plane.inspect = inspect_slowly
    attachments.assign(assigned(placed(attachment(id="a1"), "box1"), placed(task)))
    await looking.wait()
    plane.has("box2")
    attachments.assign(assigned(placed(task, "box2")))
    slow.set()
    await until(lambda: place.task_id in plane.rows)
    assert released(plane) == []


async def test_an_attachment_is_kept_while_its_container_changes_its_network_settings(attachments, plane):
    """The container leaves the network for a moment to change them."""
    plane.has("box1")
    attachments.assign(assigned(placed(attachment(id="a1"), "box1")))
    await until(lambda: plane.rows)
    async with attachments.steady:
        plane.has("box1", ip="")
        await asyncio.sleep(0.02)
        plane.has("box1")
    await attachments.changed("box1")
    await asyncio.sleep(0.02)
    assert released(plane) == [] and plane.rows


async def test_a_connected_container_uses_the_cluster_dns_at_once_and_until_this_host_leaves(
    attachments, plane, tmp_path
):
    file = tmp_path / "resolv.conf"
    file.write_text("nameserver 127.0.0.11\n")
    plane.resolv_conf = str(file)
    plane.has("box1")
    place = await attachments.attach("open")
    await attachments.bind(place.task_id, "box1")
    assert "nameserver 10.0.1.2" in file.read_text() and plane.inside == {"10.0.1.7": 7}
    plane.has("box1", ip="")
    await attachments.changed("box1")
    assert file.read_text() == "nameserver 127.0.0.11\n"
    plane.has("box1")
    await attachments.changed("box1")
    assert "nameserver 10.0.1.2" in file.read_text()
    await attachments.stop(leave=True)
    assert file.read_text() == "nameserver 127.0.0.11\n"


async def test_an_unused_attachment_is_released(attachments, plane):
    attachments.assign(assigned(placed(attachment(id="a1")), complete=True))
    await until(lambda: released(plane) == ["a1"])


async def test_an_attachment_that_the_managers_removed_is_withdrawn(attachments, plane):
    plane.has("box1")
    attachments.assign(assigned(placed(attachment(id="a1"), "box1")))
    await until(lambda: plane.rows)
    attachments.assign(Assignments(gone_tasks=["a1"]))
    await until(lambda: not plane.rows)


async def test_a_release_that_fails_is_retried(attachments, plane, monkeypatch):
    async def no_leader(path: str, body: bytes) -> bytes:
        attachments._ask = plane.ask
        raise NoLeader

    monkeypatch.setattr("swarm_agent.dataplane.attachments.RETRY", 0.01)
    attachments._ask = no_leader
    attachments.assign(assigned(placed(attachment(id="a1"), "removed-container")))
    await until(lambda: released(plane) == ["a1"])


async def test_a_release_that_fails_after_the_stop_leaves_no_retry_loop(attachments):
    async def no_leader(path: str, body: bytes) -> bytes:
        raise NoLeader

    attachments._ask = no_leader
    await attachments.stop()
    before = asyncio.all_tasks()
    await attachments.release("a1")
    assert asyncio.all_tasks() == before
