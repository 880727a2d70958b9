"""Measures `swarm` beside the docker CLI over ssh, with 20 services of 20 images: `python -m tests.bench.remote`.

A relay on this machine delays the slow link by 50 ms in each direction. The two programs take turns.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import queue
import socket
import statistics
import tempfile
import threading
import time
from pathlib import Path

from tests.support import deploying
from tests.support.clusterkit import with_agents
from tests.support.labkit import Lab

DELAY = 0.05
PS = "swarm ps", "docker stack ps shop"
DEPLOY = "swarm deploy", "docker stack deploy -c compose.yaml peer"


def background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def carry(source, target):
    """Each piece waits by itself, so the delay does not limit the rate."""
    pieces = queue.SimpleQueue()

    def send():
        with contextlib.suppress(OSError):
            for due, data in iter(pieces.get, None):
                time.sleep(max(0, due - time.monotonic()))
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)

    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    background(send)
    with contextlib.suppress(OSError):
        while data := source.recv(1 << 16):
            pieces.put((time.monotonic() + DELAY, data))
    pieces.put(None)


def relay(listener, address):
    while True:
        near, far = listener.accept()[0], socket.create_connection((address, 22))
        background(carry, near, far)
        background(carry, far, near)


def row(shop, link, commands, rounds):
    def seconds(command):
        begun = time.perf_counter()
        with contextlib.redirect_stdout(None):
            shop.type(command)
        return time.perf_counter() - begun

    ours, theirs = map(statistics.median, zip(*(list(map(seconds, commands)) for _ in range(rounds)), strict=True))
    return f"| {link} | `{commands[0]}`: {ours:.2f} s | {theirs:.2f} s | {ours / theirs:.2f} |"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    rounds, lab = 3 * parser.parse_args().rounds, with_agents(Lab.up(3))
    manager = deploying.project_cluster(lab)
    with tempfile.TemporaryDirectory() as home:
        shop = deploying.RemoteProject(manager, Path(home, "shop"), deploying.laptop(lab, Path(home), manager))
        shop.variables["DOCKER_HOST"] += "/run/swarm-agent/docker.sock"
        manager.exec(
            "for n in $(seq 20); do printf 'FROM alpine\\nENV N=%s' $n | docker build -qt localhost:1/s$n -; done",
            timeout=300,
        )
        services = {f"s{n}": {"image": f"localhost:1/s{n}", "command": "sleep 1d", "init": True} for n in range(1, 21)}
        shop.write("compose.yaml", json.dumps({"version": "3.8", "services": services}))
        row(shop, "", (DEPLOY[1], DEPLOY[0]), 1)
        rows = [row(shop, "local", commands, rounds) for commands in (PS, DEPLOY)]
        background(relay, listener := socket.create_server(("127.0.0.1", 0)), manager.address)
        with Path(home, "ssh_config").open("a") as file:
            file.write(f"HostName 127.0.0.1\nPort {listener.getsockname()[1]}\nHostKeyAlias {manager.address}\n")
        rows += [row(shop, "100 ms", commands, rounds) for commands in (PS, DEPLOY)]
    print(f"Medians of {rounds} runs, {os.cpu_count()} cores, load {os.getloadavg()[0]:.1f}\n")
    print("| Link | `swarm` | `docker stack` | Ratio |\n| --- | --- | --- | --- |", *rows, sep="\n")


if __name__ == "__main__":
    main()
