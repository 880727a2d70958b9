"""Which messages a receiver gets, and when. The loop runs on a real store in virtual time."""

from __future__ import annotations

import asyncio
import base64
import re
from types import SimpleNamespace

from msgspec.structs import replace

from swarm_agent.manager.control import levels
from swarm_agent.manager.images.tags import identify_tag
from swarm_agent.model import times
from swarm_agent.model.backup.default_backups import DefaultBackups
from swarm_agent.model.image.tags import ImageTag, Sighting, TagChecks
from swarm_agent.model.levels import CURRENT
from swarm_agent.model.notification.notifications import AlertReceiver
from swarm_agent.model.objects import Cluster, ManagerStatus, Node, NodeDescription, NodeStatus, Secret, TaskStatus
from swarm_agent.model.specs import SecretSpec, SwarmSpec
from swarm_agent.model.states import TaskState
from swarm_agent.status.notifications.notifier import Notifier
from tests.memory_store import memory_store
from tests.sim import virtual_time
from tests.unit.status import kit

MAIL, CHAT, BEAT = "mailto://mail.test", "json://chat.test", "https://beat.test/ping"


def host(name, state="ready"):
    about = NodeDescription(hostname=name)
    status = NodeStatus(state=state, message="heartbeat failure" if state == "down" else "")
    return Node(id=name, description=about, status=status, manager_status=ManagerStatus())


def secret(name, text):
    return Secret(id=name, spec=SecretSpec(name=name, data=base64.b64encode(text.encode()).decode()))


def failing(name, error="no suitable node", **options):
    service, task = kit.running(name, "", **options)
    return service, replace(task, status=TaskStatus(state=TaskState.PENDING, err=error))


class World:
    def __init__(self):
        self.store, self.loops = memory_store(), {}
        self.got, self.errors, self.delays = {MAIL: [], CHAT: [], BEAT: []}, {}, {}
        self.filtered = set()
        self.alive = {"a", "b", "c"}
        self.managers = {
            name: SimpleNamespace(store=self.store, node_id=name, liveness=self.alive.__contains__) for name in "abc"
        }
        self.elect("a")

    async def start(self):
        cluster = Cluster(id="one", spec=SwarmSpec(labels={"swarm.notify.secret": "to"}))
        await self.put(cluster, secret("to", f"{MAIL}\n{CHAT}\nheartbeat={BEAT}"), *map(host, "abc"))
        await self.store.update(lambda tx: levels.raise_to(tx, CURRENT))
        for name, manager in self.managers.items():
            self.loops[name] = Notifier(manager, self.send)
            await self.loops[name].start()

    def elect(self, leader):
        for name, manager in self.managers.items():
            manager.is_leader, manager.leader_addr = name == leader, leader

    async def put(self, *objects, then=0):
        def write(tx):
            for one in objects:
                old = tx.get(type(one), one.id)
                tx.update(replace(one, version=old.version)) if old else tx.create(one)

        await self.store.update(write)
        await asyncio.sleep(then)

    async def send(self, address, message):
        await asyncio.sleep(self.delays.get(address.url, 1))
        if address.url in self.filtered and "forbidden" in message.body:
            return "error=400"
        if address.url not in self.errors:
            self.got[address.url].append(message)
        return self.errors.get(address.url, "")

    def titles(self, url=MAIL):
        return [message.title.removeprefix("[swarm] ") for message in self.got[url]]


def story(test):
    async def told():
        world = World()
        await world.start()
        await test(world)

    def run(monkeypatch):
        monkeypatch.setattr("swarm_agent.status.notifications.notifier.PAUSE_FACTOR", 0)  # it follows real time
        virtual_time.run(told())

    return run


@story
async def test_a_problem_is_sent_once_when_it_has_lasted_and_once_when_it_ends_each_time(world):
    for _ in range(2):
        await world.put(*failing("web"), then=3600)
        await world.put(*kit.running("web", "a"), then=600)
    assert world.titles() == ["web: 1 task does not run", "Ended: web: 1 task does not run"] * 2
    assert world.got[MAIL][0].body.splitlines()[1:] == ["no suitable node", "Run `swarm explain web`."]


@story
async def test_a_short_problem_sends_nothing_and_a_quiet_cluster_writes_nothing(world):
    await world.put(host("c", "down"), then=90)
    await world.put(host("c"))
    index = world.store.view().index
    await asyncio.sleep(3600)
    assert (world.titles(), world.store.view().index) == ([], index)


@story
async def test_a_problem_that_comes_and_goes_is_one_message(world):
    for round_ in range(20):
        await world.put(*failing("web", f"attempt {round_}"), then=30)
        await world.put(*kit.running("web", "a"), then=60)
    assert len(world.titles()) == 1


@story
async def test_a_lost_host_with_its_effects_is_one_message_under_any_leader(world):
    await world.put(DefaultBackups(id=DefaultBackups.ID))  # the owner has turned them off
    await world.put(kit.volume("data", host("c")), kit.report("c", kit.marked("data", 1)))
    await world.put(host("c", "down"), then=25)
    await world.put(*failing("db", volume="data"), then=600)
    world.elect("b")
    await world.put(kit.backups("data", 3 * kit.DAY), then=600)
    assert world.titles() == ["c: the host is down (and 3 more)"]
    assert world.got[MAIL][0].body.count("swarm host replace c") == 1
    await world.put(host("c"), kit.backups("data", 0), then=60)
    world.elect("a")
    await asyncio.sleep(90)
    await world.put(*kit.running("db", "c"), then=600)
    assert world.titles()[1:] == ["Ended: c: the host is down (and 3 more)"]


@story
async def test_a_part_of_an_incident_ends_although_the_rest_stays(world):
    await world.put(host("c", "down"), *failing("db"), then=600)
    await world.put(*kit.running("db", "a"), then=600)
    assert world.titles()[1:] == ["Ended: db: 1 task does not run"]
    assert "2 earlier problems" in world.got[MAIL][1].body


@story
async def test_a_lasting_warning_hides_neither_a_failed_renewal_nor_an_outage(world):
    site = kit.running("web", "a", {"swarm.http.host": "shop.test", "swarm.http.port": "80"})
    await world.put(*site, *kit.router(host("a")), kit.certificate("shop.test", 20, doubt="one is silent"), then=600)
    await world.put(kit.certificate("shop.test", 20, doubt="one is silent", error="refused"), then=600)
    await world.put(kit.certificate("shop.test", -1, error="refused"), then=600)
    assert [message.kind for message in world.got[MAIL]] == ["warning", "warning", "failure"]
    assert "cannot be renewed" in world.got[MAIL][1].body


@story
async def test_a_slow_and_failing_receiver_delays_no_other_and_gets_what_it_missed(world):
    world.errors[MAIL], world.delays[MAIL] = "connection refused", 60
    await world.put(*failing("web"), then=135)
    assert world.titles(CHAT) == ["web: 1 task does not run"]
    await asyncio.sleep(600)
    await world.put(*kit.running("web", "a"), then=3600)
    assert world.titles(CHAT)[1] == "mailto (line 1): a receiver of notifications fails"
    world.elect("b")
    await asyncio.sleep(120)  # the former leader's last attempt ends
    world.errors.clear()
    await asyncio.sleep(1200)
    assert world.titles() == ["Ended: web: 1 task does not run"]
    assert "no suitable node" in world.got[MAIL][0].body
    assert len(world.titles(CHAT)) == 4


@story
async def test_a_refused_message_blocks_no_other_and_shows(world):
    world.filtered.add(MAIL)
    await world.put(*failing("web", "a forbidden word"), then=600)
    assert world.titles() == ["There are new problems"]
    assert re.search(r"refused .*error=400", world.got[CHAT][1].body)
    await world.put(*failing("db"), then=600)
    assert world.titles()[1:] == ["db: 1 task does not run"]
    assert [one.error for one in world.store.view().all(AlertReceiver) if one.error] == []


@story
async def test_a_refused_message_does_not_stop_the_heartbeat(world):
    world.filtered |= {MAIL, CHAT}
    await world.put(*failing("web", "a forbidden word"), then=200)
    world.got[BEAT].clear()
    await asyncio.sleep(120)
    assert len(world.got[BEAT]) == 2


@story
async def test_one_manager_reports_a_lost_quorum_and_its_end(world):
    await world.loops["a"].stop()
    world.alive.remove("a")
    world.elect("")
    await asyncio.sleep(3600)
    world.alive.add("a")
    await asyncio.sleep(600)
    assert world.titles() == ["b: this manager has lost the quorum"]
    assert "it does not reach a" in world.got[MAIL][0].body
    world.elect("c")
    await asyncio.sleep(600)
    assert world.titles()[1:] == ["Ended: b: this manager has lost the quorum"]


@story
async def test_a_manager_that_reached_nobody_says_nothing_afterwards(world):
    world.errors[MAIL] = "no route to host"
    world.elect("")
    await asyncio.sleep(3600)
    world.errors.clear()
    world.elect("b")
    await asyncio.sleep(3600)
    assert world.titles() == []


@story
async def test_the_heartbeat_stops_without_a_leader_and_when_all_receivers_fail(world):
    async def beats():
        await asyncio.sleep(300)
        world.got[BEAT].clear()
        await asyncio.sleep(600)
        return len(world.got[BEAT])

    assert await beats() == 10
    world.elect("")
    assert await beats() == 0
    world.elect("b")
    world.errors[MAIL] = "refused"
    await world.put(*failing("web"))
    assert await beats() == 10
    world.errors[CHAT] = "refused"
    await world.put(*failing("db"))
    assert await beats() == 0


@story
async def test_a_new_address_learns_what_is_open_and_a_kept_one_gets_no_repeat(world):
    await world.put(*failing("web"), then=600)
    await world.put(secret("to", f"# moved\n{MAIL}"), then=600)
    assert len(world.store.view().all(AlertReceiver)) == 1
    await world.put(secret("to", f"{CHAT}\n{MAIL}"), then=600)
    assert (len(world.titles()), len(world.titles(CHAT))) == (1, 2)


@story
async def test_a_flood_is_cut_short_and_hides_no_lost_host(world):
    await world.put(*(one for number in range(90) for one in failing(f"s{number}", "x" * 2000)), then=200)
    await world.put(host("c", "down"), then=200)
    assert world.titles() == ["s0: 1 task does not run (and 50 more)", "c: the host is down (and 1 more)"]
    assert re.search(r"90 problems .*service", world.got[MAIL][0].body)


@story
async def test_no_message_holds_a_secret(world):
    hidden = ("hunter2", "wJalr/XU+tn", "wJalr%2FXU%2Btn", "inyaml", "fromenv", "inurl", "inquery", "ofdatabase")
    error = "true host 5 " + " ".join(hidden[:5]) + " s3://me:inurl@x.test/?sig=inquery ofdatabase \x1b[2J"
    service, task = failing("web", error)
    env = ["DB_PASSWORD=fromenv", "DATABASE_URL=postgres://app:ofdatabase@db/x", "MODE=host"]
    template = replace(task.spec, container_spec=replace(task.spec.container_spec, env=env))
    texts = ("hunter2\n", "AWS_SECRET_ACCESS_KEY=wJalr/XU+tn\r\n", 'debug: true\npassword: "inyaml"')
    await world.put(*(secret(f"s{number}", text) for number, text in enumerate(texts)))
    await world.put(replace(service, spec=replace(service.spec, task_template=template)), task, then=600)
    [message] = world.got[MAIL]
    assert "true host 5 " in message.body
    assert [one for one in (*hidden, "\x1b") if one in message.body] == []


@story
async def test_outdated_images_are_listed_once_a_week_and_only_while_the_check_is_on(world):
    service, task = kit.running("web", "a")
    old, new = (Sighting(f"sha256:{digit * 64}", "2026-03-02T03:00:00Z") for digit in "12")
    container = replace(task.spec.container_spec, image=f"web:1@{old.digest}")
    spec = replace(service.spec, task_template=replace(task.spec, container_spec=container))
    seen = ImageTag(id=identify_tag("web:1"), tag="web:1", sightings=[old, new], checked_at=times.now())
    await world.put(replace(service, spec=spec), task, seen, then=4000)
    assert world.titles() == []
    await world.put(TagChecks(id=TagChecks.ID, is_on=True), then=4000)
    world.elect("b")
    await asyncio.sleep(4000)
    assert world.titles() == world.titles(CHAT) == ["1 service has a newer image"]
    assert world.got[MAIL][0].body.startswith("web: web:1 has moved, first seen on 2026-03-02")
    [receiver, *_] = [it for it in world.store.view().all(AlertReceiver) if it.outdated_at]
    await world.put(replace(receiver, outdated_at="2026-01-01T00:00:00Z"), then=4000)
    assert len(world.titles() + world.titles(CHAT)) == 3
