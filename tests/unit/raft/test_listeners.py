"""Raft listeners can unsubscribe. Components that run only on the leader do so at every change of leader."""

import re

from swarm_agent.system.background import Listeners


def test_a_removed_listener_is_not_notified():
    listeners, seen = Listeners("membership"), []
    end = listeners.add(seen.append)
    listeners.notify(1)
    end()
    end()  # a second call is harmless
    listeners.notify(2)
    assert seen == [1]


def test_a_failing_listener_does_not_affect_the_others(caplog):
    listeners, seen = Listeners("raft leadership"), []

    def broken(leads):
        raise ValueError("a defect")

    listeners.add(broken)
    listeners.add(seen.append)
    listeners.notify(True)
    assert seen == [True] and re.search(r"callback .*leadership", caplog.text)
