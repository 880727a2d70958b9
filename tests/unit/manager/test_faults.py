"""The leader stores the hosts' faults, compares their clocks, and notices a host that reports nothing."""

import asyncio

import pytest

from swarm_agent.manager.predicates import accepts_tasks
from swarm_agent.model import levels
from swarm_agent.model.host.checks import MAX_FAULTS, MEANINGS, CheckReport
from swarm_agent.model.objects import AgentDescription, Fault, Node, NodeDescription, NodeStatus
from swarm_agent.model.session import Heartbeat, Hello
from swarm_agent.model.times import SECOND
from swarm_agent.status import faults
from tests.sim import virtual_time
from tests.unit.manager.dispatcher_world import Peer, simulate

HUNG = Fault(check="engine", detail="no answer")


async def connect(world, name, report=CheckReport()):  # noqa: B008
    if world.store.view().get(Node, name) is None:
        await world.create(Node(id=name))
    world.gossip[name] = True
    peer = Peer(world.dispatcher, name)
    about = NodeDescription(hostname=name, agent=AgentDescription(feature_level=levels.CURRENT))
    peer.say(Hello(description=about, advertise="10.9.0.1"))
    await peer.welcome()
    if report is not None:
        peer.say(report)
    await asyncio.sleep(1)
    return peer


async def beat(peers, seconds, **ahead):
    for _ in range(seconds):
        for peer in peers:
            peer.say(Heartbeat(clock=virtual_time.clock() + ahead.get(peer.node_id, 0) * SECOND))
        await asyncio.sleep(1)


def problems(world):
    return list(faults.problems(world.store.view()))


def test_a_fault_is_a_problem_and_keeps_tasks_away_until_a_result_ends_it():
    async def scenario(world):
        await connect(world, "a", CheckReport(faults=[HUNG]))
        [problem] = problems(world)
        assert (problem.kind, problem.id, problem.text) == ("engine", "a", "the engine of a does not answer")
        assert not accepts_tasks(world.node("a"))
        await world.dispatcher.stop()
        world.dispatcher = world.make()
        await world.dispatcher.start()
        peer = await connect(world, "a", CheckReport(pending=["engine"]))
        assert problems(world) == [problem]
        peer.say(CheckReport())
        await asyncio.sleep(1)
        assert problems(world) == [] and accepts_tasks(world.node("a"))

    simulate(scenario)


@pytest.mark.parametrize("report", [None, CheckReport(pending=["engine"])])
def test_a_host_without_results_is_a_problem_after_a_minute(report):
    async def scenario(world):
        peer = await connect(world, "a", report)
        await beat([peer], 50)
        assert problems(world) == []
        await beat([peer], 20)
        assert [problem.kind for problem in problems(world)] == ["report"] and accepts_tasks(world.node("a"))
        peer.say(CheckReport())
        await asyncio.sleep(1)
        assert problems(world) == []

    simulate(scenario)


def test_two_hosts_that_name_each_other_are_one_problem_until_one_is_down():
    async def scenario(world):
        await connect(world, "a", CheckReport(faults=[Fault(check="other", peer="b")]))
        await connect(world, "b", CheckReport(faults=[Fault(check="other", peer="a")]))
        assert [problem.id for problem in problems(world)] == ["a/b"]
        await world.change(Node, "b", status=NodeStatus(state="down"))
        assert problems(world) == []

    simulate(scenario)


def test_a_lost_link_stays_a_problem_when_it_takes_its_peer_down():
    async def scenario(world):
        await connect(world, "a", CheckReport(faults=[Fault(check="link", peer="b"), Fault(check="link", peer="gone")]))
        await connect(world, "b", CheckReport())
        await world.change(Node, "b", status=NodeStatus(state="down"))
        assert [problem.id for problem in problems(world)] == ["a/b"]

    simulate(scenario)


def test_a_lost_python_stays_a_problem_while_its_host_is_down():
    async def scenario(world):
        await connect(world, "a", CheckReport(faults=[HUNG, Fault(check="python")]))
        await world.change(Node, "a", status=NodeStatus(state="down"))
        [problem] = problems(world)
        assert "Python" in problem.text and "swarm upgrade" in problem.reason

    simulate(scenario)


def test_a_report_is_bounded_and_its_texts_stay_text():
    async def scenario(world):
        many = [Fault(f"c{n % 100}", subject=f"{n}{{host}}", detail="\x1b[2J{0}\n" + "x" * 999) for n in range(3000)]
        await connect(world, "a", CheckReport(faults=[*many, Fault(check="clock")]))
        assert 0 < len(problems(world)) <= 2 * len(MEANINGS) * MAX_FAULTS
        assert all(it.reason.isprintable() and len(it.reason) < 500 and it.kind != "clock" for it in problems(world))

    simulate(scenario)


@pytest.mark.parametrize(
    ("names", "ahead", "told"),
    [
        ("abc", {"a": 2 * 86400}, {"a": "it is about 2 days ahead of most hosts"}),
        ("abc", {"c": -3600}, {"c": "it is about 60 minutes behind most hosts"}),
        ("ab", {"b": 30}, {"a": "it is about 30 seconds behind b", "b": "it is about 30 seconds ahead of a"}),
        ("abc", {"a": 4, "b": -4}, {}),
        ("abc", dict.fromkeys("abc", 86400), {}),
    ],
)
def test_the_clock_that_differs_from_most_is_a_problem(names, ahead, told):
    async def scenario(world):
        peers = [await connect(world, name) for name in names]
        await beat(peers, 10)
        await beat(peers, 22, **ahead)
        assert {it.name: it.reason.partition(";")[0] for it in problems(world)} == told
        await beat(peers, 22)
        assert problems(world) == []

    simulate(scenario)


def test_beats_that_arrive_late_are_no_wrong_clock():
    async def scenario(world):
        peers = [await connect(world, name) for name in "abc"]
        for _ in range(5):
            await beat(peers, 10)
            await beat(peers[1:], 13)
            for late in range(13, 0, -1):
                peers[0].say(Heartbeat(clock=virtual_time.clock() - late * SECOND))
        assert not any(b"clock" in entry for entry in world.store.proposer.entries)

    simulate(scenario)
