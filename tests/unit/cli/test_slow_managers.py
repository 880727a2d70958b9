"""A manager that is slow, or out of reach for a moment, does not end a command."""

import contextlib
import http.server
import socketserver
import threading
import time

import pytest

from swarm_client.api import levels
from swarm_client.transport import manager
from swarm_client.transport.endpoint import Endpoint
from swarm_client.transport.target import Target


class Agent(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        time.sleep(0.3 if self.path.endswith(levels.PATH) else 0)
        with contextlib.suppress(OSError):
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")


@pytest.fixture
def reached(tmp_path):
    """A login to the first of two managers. Both are links to the socket `agent`."""
    links = [tmp_path / "a", tmp_path / "b"]
    for link in links:
        link.symlink_to("agent")
    target = Target(tuple(Endpoint(f"unix://{link}") for link in links))
    with socketserver.ThreadingUnixStreamServer(str(tmp_path / "agent"), Agent) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        with contextlib.closing(manager.Manager(target, str(tmp_path), [], print)) as found:
            found.reach()
            yield found
        server.shutdown()


def test_a_long_call_gets_its_timeout_on_a_kept_connection(reached):
    reached.client.close()
    connection = reached.client.with_timeout(0.01).open()
    connection.connect()
    reached.client._idle.put(connection)
    assert reached.client.with_timeout(60).get(levels.PATH) == {}


def test_a_short_outage_of_the_own_network_is_waited_out(reached, tmp_path, monkeypatch):
    away = (tmp_path / "agent").rename(tmp_path / "away")
    monkeypatch.setattr(reached.over, "wait", lambda _seconds: not away.rename(tmp_path / "agent"))
    assert reached.fail_over(0)
    assert reached.client.get("/swarm") == {}


def test_slow_managers_are_not_given_up_again_and_again(reached, monkeypatch):
    monkeypatch.setattr(manager, "SILENCE", 0.15)
    while reached.fail_over(reached.failovers):
        assert reached.client.get("/swarm") == {}
