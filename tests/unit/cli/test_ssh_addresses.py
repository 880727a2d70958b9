"""The managers' addresses for `swarm access hosts`. The real ssh reads the configuration, and the logins are mocks."""

import contextlib
import os
import shutil
import socket
from types import SimpleNamespace

from swarm_cli import ssh_addresses
from swarm_client.api.errors import ClientError
from swarm_client.transport.endpoint import Endpoint
from swarm_client.transport.target import Target


def manager_at(target):
    name = target.endpoints[0].url.removeprefix("ssh://admin@")
    if name == "refusing":
        raise ClientError("Permission denied")
    client = SimpleNamespace(get=lambda path: {"Swarm": {"NodeID": f"id-{name}"}})
    return SimpleNamespace(target=target, endpoint=target.endpoints[0], client=client)


@contextlib.contextmanager
def connect(target):
    yield manager_at(target)


def test_aliases_are_resolved_and_managers_without_a_direct_login_are_left_out(tmp_path, monkeypatch):
    (tmp_path / "ssh").write_text(f'#!/bin/sh\nexec {shutil.which("ssh")} -F {tmp_path}/config "$@"\n')
    (tmp_path / "ssh").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setattr(ssh_addresses, "connect_manager", connect)
    with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
        one, two = first.getsockname(), second.getsockname()
        (tmp_path / "config").write_text(
            f"Host one\nPort {one[1]}\nHost hidden\nProxyJump one\nHost *\nHostName 127.0.0.1\nPort {two[1]}\n"
        )
        endpoints = tuple(Endpoint(f"ssh://admin@{name}") for name in ("one", "refusing", "hidden", "two"))
        assert ssh_addresses.by_node(manager_at(Target(endpoints))) == {"id-one": one, "id-two": two}
