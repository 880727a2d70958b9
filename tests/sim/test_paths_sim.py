"""Hosts probe each other over a simulated network. Only the sockets and gossip are replaced."""

import heapq
import itertools
import random
from collections import Counter

import pytest

from swarm_agent.dataplane.probes import findings
from swarm_agent.dataplane.probes.rows import PathCause, PathKind, PathRow
from swarm_agent.dataplane.probes.watch import BUDGET, PathKey, PathWatch, ProbeResults

NAMED_WITHIN = 15.0  # seconds; the hosts' checks add up to 10
SEEDS = range(20)


class SimulatedHost:
    def __init__(self, name):
        self.name, self.watch = name, PathWatch()
        self.inbox = []  # (time of arrival, kind, path, whether it has the full size)
        self.verdicts, self.published_at = [], 0.0
        self.accusations = None
        self.paused_until = 0.0  # its agent gets no processor time, but its kernel answers
        self.is_dead = False
        self.broken = []


class PathWorld:
    """`faults`: (sender, receiver) → cause. `used`: the hosts with tasks."""

    def __init__(self, count, seed, used=None, loss=0.0, delay=0.001):
        self.rng, self.now = random.Random(seed), 0.0
        self.hosts = {name: SimulatedHost(name) for name in (f"h{number}" for number in range(count))}
        self.used, self.loss, self.delay = used or set(self.hosts), loss, delay
        self.faults, self.rows = {}, {}
        self.most_probes, self.probes, self.rows_published = 0, Counter(), 0
        self.ever_avoided, self.ever_named = set(), set()
        self._due = sorted((self.rng.random() * 2, name) for name in self.hosts)

    def run(self, seconds):
        end = self.now + seconds
        while self._due[0][0] < end:
            self.now, name = heapq.heappop(self._due)
            host = self.hosts[name]
            if not host.is_dead and self.now >= host.paused_until:
                self._round(host)
            heapq.heappush(self._due, (self.now + host.watch.pause, name))
        self.now = end

    def named(self):
        """What the hosts report: (one end, the other, cause, sender)."""
        certain = ((host.name, it) for host in self.hosts.values() for it in host.broken if it.certain)
        return {(*sorted((name, it.path.peer)), it.cause, it.sender) for name, it in certain}

    def _round(self, host):
        accusations = findings.accusations(host.name, self.rows)
        if accusations != host.accusations:
            host.accusations = accusations
            paths = {PathKey(name, PathKind.MESH) for name in self.hosts if name != host.name}
            used = {path for path in paths if path.peer in self.used}
            host.watch.set_paths(used, paths - used, accusations)
        probes = host.watch.round(self._arrivals(host), lambda peer: self._has_confirmed(host, self.hosts[peer]))
        if host.watch.verdicts != host.verdicts:
            host.verdicts, host.published_at = host.watch.verdicts, self.now
            self.rows[host.name] = PathRow(verdicts=tuple(host.verdicts))
            self.rows_published += 1
        host.broken = findings.broken_paths(host.name, host.verdicts, accusations)
        self.ever_avoided |= {(host.name, it.path.peer) for it in host.broken}
        self.ever_named |= {it.cause for it in host.broken if it.certain}
        self.most_probes = max(self.most_probes, len(probes))
        for probe in probes:
            self._send(host, self.hosts[probe.path.peer], probe)

    def _has_confirmed(self, host, peer):
        return not peer.is_dead and self.now >= max(host.published_at + 0.6, peer.paused_until)

    def _arrivals(self, host):
        arrived = [item for item in host.inbox if item[0] <= self.now]
        host.inbox = [item for item in host.inbox if item[0] > self.now]
        answered, knocked = ({path for _, kind, path, _ in arrived if kind == wanted} for wanted in ("answer", "knock"))
        heard = dict(sorted((path, full) for _, kind, path, full in arrived if kind == "probe"))
        return ProbeResults(answered, knocked, heard)

    def _send(self, host, peer, probe):
        self.probes[host.name, peer.name] += 1
        back = self.now + 2 * self.delay
        if self._passes(host, peer, PathCause if probe.full else (PathCause.LINK, PathCause.PORT)):
            if peer.watch.listens:
                peer.inbox.append((self.now + self.delay, "probe", PathKey(host.name, PathKind.MESH), probe.full))
            if self._passes(peer, host, (PathCause.LINK, PathCause.PORT)):
                host.inbox.append((back, "answer", probe.path, False))
        if probe.knock and self._passes(host, peer, [PathCause.LINK]) and self._passes(peer, host, [PathCause.LINK]):
            host.inbox.append((back, "knock", probe.path, False))

    def _passes(self, sender, receiver, fatal):
        is_broken = self.faults.get((sender.name, receiver.name)) in list(fatal)
        return not (is_broken or receiver.is_dead or self.rng.random() < self.loss)


@pytest.mark.parametrize("cause", PathCause)
@pytest.mark.parametrize("sender", ["", "h1", "h2"], ids=["both ways", "from h1", "from h2"])
def test_a_broken_path_is_named_with_its_cause_and_direction_and_ends_by_itself(cause, sender):
    for seed in SEEDS:
        world = PathWorld(3, seed, delay=random.Random(seed).choice([0.001, 0.15]))
        world.run(5 + world.rng.random() * 2)
        world.faults = {way: cause for way in (("h1", "h2"), ("h2", "h1")) if sender in ("", way[0])}
        world.run(NAMED_WITHIN)
        assert {named[:3] for named in world.named()} == {("h1", "h2", cause)}, seed
        world.run(5)
        published = world.rows_published
        world.run(120)
        assert world.named() == {("h1", "h2", cause, sender)}, seed
        assert world.rows_published == published, seed
        world.faults = {}
        world.run(10)
        assert not any(host.broken for host in world.hosts.values()), seed
        assert (world.ever_avoided, world.ever_named) == ({("h1", "h2"), ("h2", "h1")}, {cause}), seed


def test_the_cause_follows_a_partial_repair():
    world = PathWorld(3, 0)
    for cause in (PathCause.LINK, PathCause.PORT, PathCause.SIZE, PathCause.LINK):
        world.faults = {("h1", "h2"): cause, ("h2", "h1"): cause}
        world.run(25)
        assert world.named() == {("h1", "h2", cause, "")}


def test_a_dead_host_is_avoided_and_not_blamed_on_a_path():
    world = PathWorld(3, 0)
    world.run(5)
    world.hosts["h2"].is_dead = True
    world.run(45)  # gossip gives it up sooner
    assert (world.ever_avoided, world.ever_named) == ({("h0", "h2"), ("h1", "h2")}, set())


def test_a_path_is_named_in_the_end_even_if_the_peer_never_confirms():
    world = PathWorld(3, 0)
    world.hosts["h2"].paused_until = float("inf")
    world.faults = {("h1", "h2"): PathCause.PORT}
    world.run(70)
    assert world.named() == {("h1", "h2", PathCause.PORT, "")}


@pytest.mark.parametrize("delay", [0.001, 0.4, 1.2])
def test_pauses_and_late_answers_cause_no_verdict(delay):
    for seed in range(5):
        world = PathWorld(3, seed, delay=delay)
        for _ in range(180):
            world.rng.choice(list(world.hosts.values())).paused_until = world.now + world.rng.random() * 20
            world.run(10)
        assert world.ever_named == set(), seed
        assert delay > 1 or world.ever_avoided == set(), seed


def test_an_hour_with_some_lost_packets_names_no_path():
    world = PathWorld(5, 0, loss=0.05)
    world.run(3600)
    assert world.ever_named == set()


def test_a_large_cluster_spends_the_same_budget_first_on_the_hosts_with_tasks():
    world = PathWorld(100, 0, used={f"h{number}" for number in range(10)})
    world.run(40)
    assert all(world.probes["h50", f"h{number}"] == 20 for number in range(10))
    assert all(world.probes["h50", name] for name in world.hosts if name != "h50")
    world.faults = {("h50", "h3"): PathCause.SIZE}
    world.run(NAMED_WITHIN)
    assert {named[:3] for named in world.named()} == {("h3", "h50", PathCause.SIZE)}
    assert world.most_probes == BUDGET


def test_many_broken_paths_neither_exceed_the_budget_nor_starve_the_others():
    world = PathWorld(60, 0)
    world.run(10)
    world.faults = {(name, "h0"): PathCause.PORT for name in world.hosts}
    world.faults["h1", "h2"] = PathCause.SIZE
    world.run(NAMED_WITHIN + 8)
    closed = {("h0", name, PathCause.PORT) for name in itertools.islice(world.hosts, 1, None)}
    assert {named[:3] for named in world.named()} == {*closed, ("h1", "h2", PathCause.SIZE)}
    assert world.most_probes == BUDGET
    world.faults = {}
    world.run(40)
    assert not any(host.broken for host in world.hosts.values())
