"""Measures `swarm deploy`: `python -m tests.bench.deploy`.

The part `shop` deploys tests/lab/shop to one lab host. A first deployment is compared with `docker compose up --wait`
on the same engine. Both build the image without a cache and start with an empty database. A run without changes is
compared with `docker stack deploy` of the same services.

The part `edit` (edit.py) deploys to three hosts, and runs Compose on the first of them.
"""

from __future__ import annotations

import argparse
import json
import os
import secrets
import statistics
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path

import yaml

from tests.support import deploying, postgres, programs
from tests.support.buildx import configure_buildx
from tests.support.clusterkit import cluster, outside, with_agents
from tests.support.labkit import Host, Lab
from tests.support.waiting import eventually

from . import edit

PAIRS = {
    "first deployment": ("swarm deploy", "docker compose up --wait"),
    "run without changes": ("swarm deploy", "docker stack deploy"),
}


def compose_program() -> Path:
    return programs.from_conda_forge("docker-compose", "docker-compose=5.5.1")


def timed(command: Sequence[object], project: Path, socket: Path) -> float:
    """Run a command against a socket, and return its seconds."""
    variables = deploying.environment(DOCKER_HOST=f"unix://{socket}", **configure_buildx(project.parent))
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
    """Remove the project's stacks, volume, images and build cache."""
    host.docker("stack rm shop peer", check=False)
    eventually(lambda: not host.engine("ps -aq").out and "shop_" not in host.engine("network ls").out)
    if host.exec("swarmctl volume inspect shop_data", check=False).code == 0:
        eventually(lambda: host.exec("swarmctl volume rm shop_data", check=False).code == 0)
    host.engine("volume rm --force shop_data")
    for reference in ("shop-*", "swarm-build/shop"):
        if images := set(host.engine("images", "-q", "--filter", f"reference={reference}").lines):
            host.engine("rmi", "--force", *images)
    host.engine("builder prune --all --force")


def measure(host: Host, folder: Path, rounds: int) -> dict[tuple[str, str], list[float]]:
    """Return the seconds of each case and tool."""
    compose = compose_program()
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


def shop_table(lab: Lab, folder: Path, rounds: int) -> str:
    outside(lab)
    host = lab.host("host1")
    host.docker("swarm", "init", "--advertise-addr", host.address)
    postgres.build(host, folder / "postgres")
    times = measure(host, folder, rounds)
    lines = ["| Case | `swarm deploy` | Peer | Ratio |", "| --- | --- | --- | --- |"]
    for case, (ours, peer) in PAIRS.items():
        mine, theirs = (statistics.median(times[case, tool]) for tool in (ours, peer))
        lines.append(f"| {case} | {mine:.2f} s | `{peer}`: {theirs:.2f} s | {mine / theirs:.2f} |")
    return "\n".join(lines)


def edit_table(lab: Lab, folder: Path, rounds: int, cases: Mapping[str, edit.Case]) -> str:
    host, compose = cluster(lab), [compose_program(), "--project-name=peer"]
    for member in lab:
        member.engine("tag", "whoami", "localhost/whoami")  # no engine asks Docker Hub about this name
    on_engine, on_cluster = (partial(timed, socket=path) for path in (host.socket("engine.sock"), host.socket()))

    def remove_stack(project: Path) -> None:
        host.docker("stack", "rm", project.name)
        eventually(lambda: not any(it.engine("ps", "-aq", f"--filter=name={project.name}_").out for it in lab))

    peer_up, peer_down = [*compose, "up", "--build", "--wait"], [*compose, "down"]
    tools = {
        edit.OURS: edit.Tool(partial(on_cluster, deploying.COMMAND), remove_stack, range(8080, 8083)),
        edit.PEER: edit.Tool(partial(on_engine, peer_up), partial(on_engine, peer_down), range(8090, 8093)),
    }
    run = secrets.token_hex(2)  # the hosts may still have the volume of an earlier run
    results = {case: edit.measure(host, folder / f"{name}-{run}", case, tools, rounds) for name, case in cases.items()}
    return edit.format_table(results)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--part", choices=("shop", "edit"), help="default: all")
    parser.add_argument("--cases", nargs="+", choices=edit.list_cases(), help="of the part edit; default: all")
    parser.add_argument("--megabytes", type=int, default=400, help="the size of the large base")
    parser.add_argument("--files", type=int, default=20_000, help="the files of the large projects")
    options = parser.parse_args()
    known = edit.list_cases(options.megabytes, options.files)
    cases = {name: known[name] for name in options.cases or known}
    parts = {"shop": shop_table, "edit": partial(edit_table, cases=cases)}
    lab = with_agents(Lab.up(3))
    try:
        for part in [options.part] if options.part else parts:
            with tempfile.TemporaryDirectory() as folder:
                table = parts[part](lab, Path(folder), options.rounds)
            print(f"\nMedians of {options.rounds} rounds, {os.cpu_count()} cores, load {os.getloadavg()[0]:.1f}\n")
            print(table, flush=True)
    finally:
        outside(lab)


if __name__ == "__main__":
    main()
