"""When a node counts as dead, depending on missed heartbeats, gossip and a closed connection."""

from swarm_agent.manager.dispatcher.liveness import Liveness


def alive(_: str) -> bool:
    return True


def dead(_: str) -> bool:
    return False


def unknown(_: str) -> None:
    return None


def after(seconds: float, gossip, *, closed: bool = False) -> bool:
    """Whether a node whose last heartbeat was at time 0 counts as dead after `seconds` of regular checks."""
    liveness = Liveness()
    liveness.heartbeat("n", 0.0)
    if closed:
        liveness.closed("n", 0.0)
    now, found = 0.0, []
    while now < seconds:
        now += liveness.interval
        found += liveness.check(now, gossip)
    return bool(found)


def test_three_missed_heartbeats_mean_dead_when_gossip_knows_nothing():
    assert not after(2.5, unknown)
    assert after(3.5, unknown)


def test_gossip_shortens_or_extends_the_timeout():
    assert after(1.5, dead)
    assert not after(12, alive)
    assert after(16, alive)


def test_a_closed_connection_gives_the_agent_time_to_restart():
    assert not after(14, dead, closed=True)
    assert after(16, dead, closed=True)


def test_a_reconnected_agent_gets_the_normal_timeout():
    liveness = Liveness()
    liveness.heartbeat("n", 0.0)
    liveness.closed("n", 0.0)
    liveness.heartbeat("n", 2.0)
    assert liveness.check(3.5, dead) == [("n", "heartbeat failure")]


def test_checks_are_rare_until_a_beat_is_overdue():
    liveness = Liveness()
    liveness.heartbeat("n", 0.0)
    liveness.check(0.25, alive)
    assert liveness.interval == 1.0
    liveness.check(1.25, alive)
    assert liveness.interval == 0.25
