"""`swarm init` asks the routers from the user's machine."""

import http.server
import socket
import threading

import pytest

from swarm_cli.hosts import routers
from swarm_cli.hosts.server import Server


@pytest.mark.parametrize(("page", "reason"), [(b"The router is leaving.", ""), (b"nginx", "another server answers")])
def test_only_the_router_counts_as_an_answer(page: bytes, reason: str) -> None:
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.wfile.write(b"HTTP/1.0 503 Unavailable\r\n\r\n" + page)

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        assert routers.ask_once("127.0.0.1", server.server_port, speaks_http=True) == reason


def test_a_closed_port_is_named_with_the_reason() -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        assert routers.ask_once(*closed.getsockname(), speaks_http=False) == "connection refused"


@pytest.mark.parametrize(
    ("option", "address"), [("HostName=192.0.2.1", "192.0.2.1"), ("ProxyJump=bastion", ""), ("HostName=127.0.0.1", "")]
)
def test_a_router_is_asked_where_ssh_connects_unless_that_is_a_bastion_or_a_tunnel(option: str, address: str) -> None:
    assert routers.direct_address(Server("one", "one", ssh_options=("-F", "/dev/null", "-o", option))) == address
