"""What `swarm forward` refuses before it logs in."""

import argparse
import re
import socket

import pytest

from swarm_cli.main import main
from swarm_cli.project.forward import Mapping, mapping


@pytest.mark.parametrize(
    ("text", "ports"), [("80", (80, 80)), ("81:80", (81, 80)), (":80", (0, 80)), ("0:80/tcp", (0, 80))]
)
def test_a_mapping(text, ports):
    assert mapping(text) == Mapping(*ports)


@pytest.mark.parametrize("text", ["", ":", "0", "80:", "53/udp", "65536", "http", "1-2", "127.0.0.1:80:80", "٨٠"])
def test_a_bad_mapping(text):
    with pytest.raises(argparse.ArgumentTypeError, match="TCP port"):
        mapping(text)


def test_a_port_of_this_machine_leads_to_one_port(tmp_path, capsys):
    assert main(["-H", f"unix://{tmp_path}/none", "-p", "shop", "forward", "db", "7001:1", "7001:2"]) == 1
    assert re.search(r"port 7001 .*twice", capsys.readouterr().err)


@pytest.mark.parametrize("listen", ["127.0.0.1", "127.0.0.2"])
def test_a_server_of_this_machine_is_not_taken_for_the_task(listen, tmp_path, capsys):
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        code = main(["-H", f"unix://{tmp_path}/none", "-p", "shop", "forward", "--address", listen, "db", str(port)])
    assert code == 1 and f"write :{port} " in capsys.readouterr().err
