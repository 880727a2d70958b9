"""Compares this checkout with an earlier commit on the same hosts, in about ten minutes.

    python -m tests.bench.quick [--before COMMIT] [--rounds 3] [--cases throughput rates_of_one …]

Use it before you submit a change to code that most requests or packets pass through. For each case it says whether
the checkout is more than 5 % slower. If the noise is too large for that, it says "undecided": run that case again with
more rounds.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import shutil
import subprocess
import sys

from tests.support.clusterkit import with_agents
from tests.support.labkit import ROOT, Lab
from tests.support.playbooks import play

from . import cases, paired, report, systems, traffic

CASES = ("creates", "scaling", "overlay", "throughput", "rates_of_one")
BEFORE = ROOT / ".cache" / "before"


def version() -> str:
    """The agent that the hosts run."""
    return Lab().host("host1").exec("basename $(readlink /opt/swarm-agent/current)").out


def build(commit: str, python: str, machine: str) -> str:
    """The archive of an earlier agent."""
    shutil.rmtree(BEFORE, ignore_errors=True)
    subprocess.run(["git", "worktree", "prune"], cwd=ROOT, check=True)
    subprocess.run(["git", "worktree", "add", "--quiet", "--detach", str(BEFORE), commit], cwd=ROOT, check=True)
    try:
        command = [sys.executable, str(BEFORE / "agent" / "package.py"), "--python", python, "--machine", machine]
        built = json.loads(subprocess.run(command, check=True, capture_output=True, text=True).stdout)["archive"]
        return str(shutil.copy(built, ROOT / ".cache"))
    finally:
        subprocess.run(["git", "worktree", "remove", "--force", str(BEFORE)], cwd=ROOT, check=True)


async def measure(lab: Lab, system: str, chosen: frozenset[str], figures: report.Figures) -> None:
    """One round of one version."""
    record = figures.recorder(system)
    forming, *others = cases.ONE_MANAGER
    async with systems.Stage(lab, systems.OURS) as stage:
        await forming(stage, record)
        for case in (*others, traffic.throughput):
            if case.__name__ in chosen:
                await cases.attempt(stage, record, case)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--before", default="HEAD~1", help="the commit to compare with (default: %(default)s)")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--cases", nargs="+", default=CASES, metavar="NAME", help="functions of cases.py")
    options = parser.parse_args()
    lab = with_agents(Lab.up(3))
    systems.depart(lab)
    host = lab.host("host1")
    python, machine = host.exec("python3 -c 'import sys; print(\"%d.%d\" % sys.version_info[:2])'; uname -m").lines
    now = version()
    play("site.yml", "--skip-tags", "cluster", "-e", f"swarm_agent_archive={build(options.before, python, machine)}")
    versions = {paired.OLD: version(), paired.NEW: now}
    rounds = [report.Figures() for _ in range(options.rounds)]
    try:
        for number, figures in enumerate(rounds):
            # The order alternates, so that a machine that slows down affects both alike.
            for system, agent in sorted(versions.items(), reverse=bool(number % 2)):
                switch = f"ln -sfn {agent} /opt/swarm-agent/current && systemctl restart swarm-agent"
                systems.in_all(lab, switch)
                asyncio.run(measure(lab, system, frozenset(options.cases), figures))
    finally:
        systems.in_all(lab, f"ln -sfn {now} /opt/swarm-agent/current && systemctl restart swarm-agent")
        systems.depart(lab)
    print(paired.table(rounds, options.before))


if __name__ == "__main__":
    main()
