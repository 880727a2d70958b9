"""Who listens to raft can cease to: parts that live as long as a leadership come and go many times."""

from swarm_agent.raft.driver import Listeners


def test_who_has_ceased_to_listen_is_told_nothing():
    listeners, seen = Listeners("membership"), []
    end = listeners.add(seen.append)
    listeners.notify(1)
    end()
    end()  # once more is harmless
    listeners.notify(2)
    assert seen == [1]


def test_a_broken_listener_harms_nobody(caplog):
    listeners, seen = Listeners("leadership"), []

    def broken(leads):
        raise ValueError("a defect")

    listeners.add(broken)
    listeners.add(seen.append)
    listeners.notify(True)
    assert seen == [True] and "a callback for raft leadership failed" in caplog.text
