"""Measures `swarm deploy` on one lab host, with the project in tests/lab/shop: `python -m tests.bench.deploy`.

A first deployment is compared with `docker compose up --wait` on the same engine. Both build the image without a cache
and start with an empty database. A run without changes is compared with `docker stack deploy` of the same services.
"""

from __future__ import annotations

import argparse
import json
import os
import statistics
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path

import yaml

from tests.support import deploying, postgres, programs
from tests.support.clusterkit import outside, with_agents
from tests.support.labkit import Host, Lab
from tests.support.waiting import eventually

PAIRS = {
    "first deployment": ("swarm deploy", "docker compose up --wait"),
    "run without changes": ("swarm deploy", "docker stack deploy"),
}


def timed(command: Sequence[object], project: Path, socket: Path) -> float:
    """Run a command against a socket, and return its seconds."""
    variables = deploying.environment(DOCKER_HOST=f"unix://{socket}", DOCKER_BUILDKIT="0")
    begun = time.perf_counter()
    done = subprocess.run(list(map(str, command)), cwd=project, env=variables, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return time.perf_counter() - begun


def prepared(folder: Path) -> tuple[Path, Path]:
    """Return the project, and a stack file with its services. Both peers need the mounted folder in the image."""
    project = deploying.shop(folder)
    document = yaml.safe_load((project / "compose.yaml").read_text())
    del document["services"]["web"]["volumes"]
    (project / "compose.yaml").write_text(yaml.safe_dump(document))
    for service in document["services"].values():
        service["image"] = "shop-web" if service.pop("build", None) else service["image"]
        service["environment"] = {name: "x" if "$" in text else text for name, text in service["environment"].items()}
        for key in ("depends_on", "ports", "secrets"):
            service.pop(key, None)
        service["deploy"] = {"replicas": 0}
    (folder / "stack.json").write_text(json.dumps({key: document[key] for key in ("services", "volumes")}))
    return project, folder / "stack.json"


def clear(host: Host) -> None:
    """Remove the project's stacks, volume and images."""
    host.docker("stack rm shop peer", check=False)
    eventually(lambda: not host.engine("ps -aq").out and "shop_" not in host.engine("network ls").out)
    if host.exec("swarmctl volume inspect shop_data", check=False).code == 0:
        eventually(lambda: host.exec("swarmctl volume rm shop_data", check=False).code == 0)
    host.engine("volume rm --force shop_data")
    for reference in ("shop-*", "swarm-build/shop"):
        if images := set(host.engine("images", "-q", "--filter", f"reference={reference}").lines):
            host.engine("rmi", "--force", *images)


def measure(host: Host, folder: Path, rounds: int) -> dict[tuple[str, str], list[float]]:
    """Return the seconds of each case and tool."""
    compose = programs.from_conda_forge("docker-compose", "docker-compose=5.5.1")
    project, stack_file = prepared(folder)
    stack_deploy = ["docker", "stack", "deploy", "--compose-file", stack_file, "peer"]
    times = defaultdict(list)
    for _round in range(rounds):
        (first, (ours, up)), (again, (_ours, stack)) = PAIRS.items()
        times[first, up].append(timed([compose, "up", "--wait"], project, host.socket("engine.sock")))
        timed([compose, "down", "--volumes"], project, host.socket("engine.sock"))
        clear(host)
        times[first, ours].append(timed(deploying.COMMAND, project, host.socket()))
        timed(stack_deploy, project, host.socket())
        for _again in range(5):
            times[again, ours].append(timed(deploying.COMMAND, project, host.socket()))
            times[again, stack].append(timed(stack_deploy, project, host.socket()))
        clear(host)
    return times


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    rounds = parser.parse_args().rounds
    lab = with_agents(Lab.up(3))
    outside(lab)
    host = lab.host("host1")
    host.docker("swarm", "init", "--advertise-addr", host.address)
    try:
        with tempfile.TemporaryDirectory() as folder:
            postgres.build(host, Path(folder) / "postgres")
            times = measure(host, Path(folder), rounds)
    finally:
        outside(lab)
    print(f"Medians of {rounds} rounds, {os.cpu_count()} cores, load {os.getloadavg()[0]:.1f}\n")
    print("| Case | `swarm deploy` | Peer | Ratio |\n| --- | --- | --- | --- |")
    for case, (ours, peer) in PAIRS.items():
        mine, theirs = (statistics.median(times[case, tool]) for tool in (ours, peer))
        print(f"| {case} | {mine:.2f} s | `{peer}`: {theirs:.2f} s | {mine / theirs:.2f} |")


if __name__ == "__main__":
    main()
