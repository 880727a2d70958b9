"""The ports of a host's own programs."""

import socket
from unittest.mock import Mock

from swarm_agent.node import host_ports
from swarm_agent.worker import sockets

HEAD = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n"
REST = "00000000:00000000 00:00000000 00000000     0        0 4711"


def test_without_sock_diag_the_tables_give_the_servers_that_other_machines_can_reach(tmp_path, monkeypatch):
    monkeypatch.setattr(sockets, "Probe", Mock(side_effect=OSError))
    rows = {
        "tcp": ["00000000:08AE 00000000:0000 0A", "7F00007F:1538 00000000:0000 0A", "0A00000A:9C40 0B00000A:0050 01"],
        "tcp6": [f"{'0' * 32}:238C {'0' * 32}:0000 0A"],
        "udp": ["00000000:CA6C 00000000:0000 07", "0A00000A:9C41 0B00000A:0035 01"],
    }
    for name, lines in rows.items():
        (tmp_path / name).write_text(HEAD + "".join(f"   0: {line} {REST}\n" for line in lines))
    assert host_ports.listening(tmp_path) == {"2222/tcp", "9100/tcp", "51820/udp"}


def test_this_kernel_names_its_servers_without_a_table_and_loopback_is_left_out(tmp_path, monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = f"{server.getsockname()[1]}/tcp"
        assert port not in host_ports.listening()
        monkeypatch.setattr(sockets, "_LOOPBACK", {socket.AF_INET: (), socket.AF_INET6: ()})
        assert port in host_ports.listening(tmp_path)


def test_a_report_leaves_out_reserved_ports_and_those_of_tasks_and_of_passing_udp_clients():
    now, before = {"2222/tcp", "22/tcp", "2377/tcp", "8080/tcp", "51820/udp", "40000/udp"}, {"51820/udp"}
    assert host_ports.reported(now, before, {"8080/tcp"}) == ["2222/tcp", "51820/udp"]
