"""Measures the first `swarm init` of three bare hosts, and shows where its time goes.

    python -m tests.bench.first_init [--cold-only]

The command is installed from a wheel, for a new user. With a cold cache, it downloads the agent's packages and builds
the agent's archive. With a warm one, it finds that archive. Each run gets new hosts, whose package repository is on
their own disks. The steps are those that the command shows in a terminal.
"""

from __future__ import annotations

import argparse
import os
import re
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path

import pexpect
from ansible_collections.swarm.cluster.plugins.module_utils.stopwatch import Stopwatch
from ansible_collections.swarm.lab.plugins.module_utils.releases import BARE

from tests.support.labkit import Lab
from tests.support.laptop import Laptop
from tests.support.new_hosts import new_lab

CACHES = ("cold", "warm")
SHORT = 1.0  # seconds; shorter steps share a row
_PROGRESS = re.compile(r"\d+s  (Log in|[^\r\n\x1b(]+?)(?:(?<=Log in) to \S+| \([^\r\n\x1b]*\))?(?: \.\.\.|\r\n)")


def steps_of_init(laptop: Laptop, lab: Lab, name: str) -> dict[str, float]:
    """Set up a cluster with this name, and return the seconds of each step."""
    laptop.write(".ssh/id_ed25519", lab.home.key.read_text(), "600")
    laptop.write(".ssh/known_hosts", lab.home.known_hosts.read_text())
    watch = Stopwatch()
    watch.start("Start the command")
    terminal = laptop.terminal(f"swarm init --cluster {name} " + " ".join(f"root@{host.address}" for host in lab))
    terminal.logfile_read = sys.stderr
    terminal.setwinsize(24, 200)  # the command shortens lines to the terminal's width
    while terminal.expect([pexpect.EOF, _PROGRESS]):
        watch.start(terminal.match[1])
    watch.stop()
    if terminal.wait():
        sys.exit("swarm init failed")
    return dict(watch.totals)


def table(runs: Mapping[str, Mapping[str, float]]) -> str:
    """A column for each run, and a row for each long step in the order of the steps."""
    steps = dict.fromkeys(step for run in runs.values() for step in run)
    long = [step for step in steps if any(run.get(step, 0) >= SHORT for run in runs.values())]
    rows = {step: [step] for step in long}
    rows[f"{len(steps) - len(long)} shorter steps"] = [step for step in steps if step not in long]
    rows["**In all**"] = list(steps)
    lines = ["| Step | " + " | ".join(f"{cache} cache" for cache in runs) + " |", "| --- |" + " ---: |" * len(runs)]
    for title, summed in rows.items():
        cells = (f"{sum(run.get(step, 0) for step in summed):.1f} s" for run in runs.values())
        lines.append(f"| {title} | {' | '.join(cells)} |")
    return "\n".join(lines)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--cold-only", action="store_true", help="leave out the run with a warm cache")
    caches = CACHES[:1] if parser.parse_args().cold_only else CACHES
    runs = {}
    with tempfile.TemporaryDirectory(prefix="laptop-", dir="/tmp") as folder:
        laptop = Laptop(Path(folder))
        laptop.create()
        laptop.install_wheel()
        for cache in caches:  # the first run fills the cache
            with new_lab(engine=BARE, installed=False) as lab:
                runs[cache] = steps_of_init(laptop, lab, cache)
    print(f"\nThe first `swarm init` of three bare hosts, {os.cpu_count()} cores, load {os.getloadavg()[0]:.1f}\n")
    print(table(runs))


if __name__ == "__main__":
    main()
