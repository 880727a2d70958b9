"""The test of a task's routed ports, with servers on loopback."""

import os
import socket

from msgspec.structs import replace

from swarm_agent.model.network.rows import AddressRow, EndpointRow
from swarm_agent.model.objects import Task
from swarm_agent.worker.routed_ports import closed_port, open_choice

ROW = EndpointRow("t", "s", "web", 1, "c", (AddressRow("net", "127.0.0.1", ""),), web_protocol="http")
NO_PROCESS = 1 << 23


async def test_each_routed_port_must_be_open():
    with socket.create_server(("127.0.0.1", 0)) as first, socket.socket() as second:
        second.bind(("127.0.0.1", 0))
        port = second.getsockname()[1]
        row = replace(ROW, web_port=first.getsockname()[1], web_listeners=(("admin", port, "http"),))
        assert (await closed_port(Task(), row, os.getpid(), 0)).endswith(f"routed port {port}")
        second.listen()
        assert await closed_port(Task(), row, os.getpid(), 0) == ""


async def test_silence_counts_against_a_task_only_if_it_has_ended():
    with socket.create_server(("127.0.0.1", 0), backlog=0) as full, socket.create_connection(full.getsockname()):
        row = replace(ROW, web_port=full.getsockname()[1])
        assert await closed_port(Task(), row, os.getpid(), 0) == ""
        assert "no connection" in await closed_port(Task(), row, NO_PROCESS, 0)


def test_an_image_with_several_ports_needs_the_label():
    assert "swarm.http.port" in open_choice(replace(ROW, exposed=(3000, 9229)))
    assert open_choice(replace(ROW, exposed=(3000, 9229), web_port=3000)) == ""
