"""What `swarm recover` and `swarm status` do on the user's machine."""

from __future__ import annotations

import socket

import pytest

from swarm_cli.hosts import inventory
from swarm_client.transport import silence
from swarm_client.transport.endpoint import Endpoint
from tests.support.waiting import eventually

INVENTORY = """\
managers:
  hosts:
    h1: {}
workers:
  hosts:
      h2:  # in the basement
        ansible_host: 10.0.0.2
      h3:
"""


def test_the_new_manager_keeps_its_variables_and_comments():
    moved = inventory.moved(INVENTORY, "h2", "workers", "managers")
    assert (
        "    h1: {}\n    h2:  # in the basement\n      ansible_host: 10.0.0.2\nworkers:\n  hosts:\n      h3:\n" in moved
    )
    with pytest.raises(ValueError, match=r"workers .* h1"):
        inventory.moved(INVENTORY, "h1", "workers", "managers")


def test_a_port_that_does_not_answer_is_told_from_one_that_does(monkeypatch):
    monkeypatch.setattr(silence, "PATIENCE", 1.0)
    with (
        socket.create_server(("127.0.0.1", 0)) as alive,
        socket.create_server(("127.0.0.1", 0), backlog=0) as full,
        socket.create_connection(full.getsockname()),  # the kernel drops further attempts
    ):
        endpoints = [Endpoint(f"ssh://127.0.0.1:{server.getsockname()[1]}") for server in (alive, full)]
        found = silence.Silence(endpoints)
        eventually(lambda: found.find_reason(endpoints[1]) == "no answer within 1 s", 30)
        assert found.find_reason(endpoints[0]) == ""


def test_no_other_manager_is_probed_during_a_slow_login():
    with socket.create_server(("127.0.0.1", 0)) as other:
        found = silence.Silence([Endpoint(f"ssh://127.0.0.1:{other.getsockname()[1]}")])
        assert found.find_reason(Endpoint("ssh://first")) == ""
        other.settimeout(1.5)
        with pytest.raises(TimeoutError):
            other.accept()
