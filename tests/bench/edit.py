"""Measures the time from one changed line to the live site, with `swarm deploy` and `docker compose up` in turn.

Both get the same file: one service with three replicas and a health check. A client asks its three ports in turn all
the time, each time on a new connection.
"""

from __future__ import annotations

import contextlib
import http.client
import itertools
import json
import random
import statistics
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from tests.support.labkit import ROOT, Host
from tests.support.waiting import eventually

OURS, PEER = "swarm deploy", "docker compose up --build --wait"
PAUSE = 0.02  # seconds between two requests
PATIENCE = 2.0  # seconds after which a request is lost
FILE_SIZE = 2000  # bytes
DOCKERFILE = """\
FROM whoami:latest
RUN head -c {random_bytes} /dev/urandom | base64 > /base
COPY site /site
"""
COMPOSE_FILE = """\
services:
  web:
    {source}
    entrypoint: [python3, /site/app.py]
    ports: ["{ports[0]}-{ports[2]}:80"]
    deploy:
      replicas: 3
      update_config: {{parallelism: {parallelism}}}
    healthcheck: {{test: "wget -q -O /dev/null http://127.0.0.1/", start_period: 60s, start_interval: 250ms}}
"""
BUILT = "build: ."
CONTENT = "image: localhost/whoami\n    volumes: [./site:/site:ro]"
MERGED = "image: localhost/whoami\n    volumes: [./site:/site]\n    labels: {swarm.volumes.merged: /site}"
SERVER = (ROOT / "tests" / "support" / "images" / "whoami.py").read_text()


class Case(NamedTuple):
    """A project. Only a built one has a peer, because Compose cannot send a mounted folder to a host."""

    title: str
    source: str = BUILT
    megabytes: int = 0
    files: int = 0
    parallelism: int = 0


def list_cases(megabytes: int = 400, files: int = 20_000) -> dict[str, Case]:
    """Return the cases by name."""
    return {
        "small": Case("small image"),
        "large": Case(f"base of {megabytes} MB", megabytes=megabytes),
        "files": Case(f"build of {files:,} files", files=files),
        "merged": Case(f"merged folder of {files:,} files", MERGED, files=files),
        "content": Case(f"`:ro` folder of {files:,} files", CONTENT, files=files),
        "rolling": Case("small image, one replica at a time", parallelism=1),
    }


class Tool(NamedTuple):
    """Each function gets the project's folder, and returns when its command has ended."""

    up: Callable[[Path], object]
    down: Callable[[Path], object]
    ports: Sequence[int]


class Edit(NamedTuple):
    """Seconds from the command's start until only the new version answers, and until the command ends."""

    live: float
    ended: float
    lost: int
    requests: int


def version_at(host: Host, port: int) -> str:
    """The version that answers; "" if the request is lost."""
    with contextlib.closing(http.client.HTTPConnection(host.address, port, timeout=PATIENCE)) as connection:
        try:
            connection.request("GET", "/")
            return str(json.load(connection.getresponse())["env"]["VERSION"])
        except (OSError, http.client.HTTPException, ValueError):
            return ""


@contextlib.contextmanager
def asking(host: Host, ports: Sequence[int]) -> Iterator[list[tuple[float, str]]]:
    """Yield a list that gets the time and the version of each answer."""
    answers: list[tuple[float, str]] = []
    done = threading.Event()

    def ask() -> None:
        turns = itertools.cycle(ports)
        while not done.wait(PAUSE):
            version = version_at(host, next(turns))
            answers.append((time.perf_counter(), version))

    client = threading.Thread(target=ask)
    client.start()
    try:
        yield answers
    finally:
        done.set()
        client.join()


def write_version(project: Path) -> str:
    """Change one line of the server, to a text that no build cache has. Returns the version."""
    version = str(time.time_ns())
    (project / "site" / "app.py").write_text(f'import os; os.environ["VERSION"] = "{version}"\n{SERVER}')
    return version


def edit(host: Host, project: Path, tool: Tool) -> Edit:
    version = write_version(project)
    with asking(host, tool.ports) as answers:
        begun = time.perf_counter()
        tool.up(project)
        ended = time.perf_counter()
        time.sleep(1)
    last_other = max(moment for moment, answer in answers if answer != version)
    later = sum(moment > last_other for moment, _answer in answers)
    assert later >= len(tool.ports), "the new version is not alone"
    return Edit(last_other - begun, ended - begun, sum(not answer for _moment, answer in answers), len(answers))


def write_project(project: Path, case: Case) -> None:
    """Write all files but the compose file."""
    (project / "site").mkdir(parents=True)
    (project / "Dockerfile").write_text(DOCKERFILE.format(random_bytes=case.megabytes * 750_000))
    for number in range(case.files):
        folder = project / "site" / f"part{number // 100}"
        folder.mkdir(exist_ok=True)
        (folder / f"page{number}.html").write_text(random.randbytes(FILE_SIZE // 2).hex())
    write_version(project)


def measure(host: Host, project: Path, case: Case, tools: Mapping[str, Tool], rounds: int) -> dict[str, list[Edit]]:
    """Return the edits of each tool. The tools take turns, and each keeps its site running on its own ports."""
    write_project(project, case)
    chosen = tools if case.source == BUILT else {OURS: tools[OURS]}
    edits = defaultdict(list)
    for number, (name, tool) in itertools.product(range(rounds + 1), chosen.items()):
        (project / "compose.yaml").write_text(COMPOSE_FILE.format(ports=tool.ports, **case._asdict()))
        if number:
            edits[name].append(edit(host, project, tool))
            print(f"{case.title}, {name}: {edits[name][-1]}", flush=True)
        else:
            tool.up(project)
            eventually(lambda ports=tool.ports: all(version_at(host, port) for port in ports))
    for tool in chosen.values():
        tool.down(project)
    return edits


def summarize_edits(edits: Sequence[Edit]) -> Edit:
    """Return the medians of the times, and the sums of the requests."""
    live, ended, lost, requests = zip(*edits, strict=True)
    return Edit(statistics.median(live), statistics.median(ended), sum(lost), sum(requests))


def format_ratios(ours: Edit, others: Sequence[Edit] | None) -> str:
    if not others:
        return ""
    other = summarize_edits(others)
    return f"{ours.live / other.live:.2f}; {ours.ended / other.ended:.2f}"


def format_table(results: Mapping[Case, Mapping[str, list[Edit]]]) -> str:
    """Return a row for each case and tool."""
    ratios = "To Compose: live; ends | To the small image: live; ends"
    lines = [f"| Case | Command | Live | The command ends | Lost requests | {ratios} |"]
    lines.append("| --- | --- | ---: | ---: | ---: | ---: | ---: |")
    small = results.get(list_cases()["small"], {})
    for case, by_tool in results.items():
        for name, edits in by_tool.items():
            it = summarize_edits(edits)
            cells = [case.title, f"`{name}`", f"{it.live:.1f} s", f"{it.ended:.1f} s", f"{it.lost} of {it.requests}"]
            cells += [
                format_ratios(it, by_tool.get(PEER) if name == OURS else None),
                format_ratios(it, small.get(name)),
            ]
            lines.append(f"| {' | '.join(cells)} |")
    return "\n".join(lines)
