"""`make bench`: measures this project and Docker Swarm on the same lab hosts; writes docs/benchmarks/docker-swarm.md.

    python -m tests.bench [--rounds 3] [--only one|three|traffic] [--systems ours] [--cases NAME …] [--out PAGE]

The times are only reported, never checked. With LAB_DEPLOYED=1, the hosts keep the agent that they already have.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import copy
import datetime
import os
import time
from pathlib import Path

from tests.support.clusterkit import with_agents
from tests.support.labkit import ROOT, Lab

from . import cases, report, systems, traffic

PHASES = {"one": cases.one_manager, "three": cases.three_managers}


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", choices=(*PHASES, "traffic"), help="one manager, three managers, or traffic alone")
    parser.add_argument("--systems", nargs="+", choices=("ours", "swarm"), default=["ours", "swarm"])
    parser.add_argument("--cases", nargs="+", default=[], metavar="NAME", help="these alone, by their functions' names")
    parser.add_argument("--out", type=Path, default=ROOT / "docs" / "benchmarks" / "docker-swarm.md")
    options = parser.parse_args()
    lab = with_agents(Lab.up(3))
    systems.depart(lab)
    chosen = [system for system in (systems.OURS, systems.SWARM) if system.name.lower() in options.systems]
    phases = [phase for phase in PHASES if options.only in (None, phase)]
    figures, load = report.Figures(), []
    raw = ROOT / ".cache" / "bench.json"
    try:
        for number in range(options.rounds if phases else 0):
            load.append((os.getloadavg()[0], time.time()))
            for system in chosen:
                print(f"round {number + 1} of {options.rounds}: {system.name}", flush=True)
                asyncio.run(measure(systems.Stage(lab, system, only=frozenset(options.cases)), phases, figures))
                figures.save(raw)
        if options.only in (None, "traffic") and not options.cases:
            systems.restore(lab)
            asyncio.run(side_by_side(with_agents(lab.grow(3 * len(chosen))), chosen, options.rounds, figures))
            figures.save(raw)
    finally:
        Lab().shrink(3)
        systems.depart(lab)
        systems.restore(lab)
    engine = lab.host("host1").engine("version --format {{.Server.Version}}").out
    date = datetime.date.today().isoformat()
    run = {"rounds": options.rounds, "engine": f"dockerd {engine}", "load": load, "date": date}
    text = report.document(figures, **run, reasons=report.by_hand(options.out))
    options.out.parent.mkdir(parents=True, exist_ok=True)
    options.out.write_text(text)
    options.out.with_suffix(".svg").write_text(report.picture(figures))
    print(report.table(figures))


async def measure(stage: systems.Stage, phases: list[str], figures: report.Figures) -> None:
    async with stage:
        for phase in phases:
            await PHASES[phase](stage, figures.recorder(stage.system.name))


async def side_by_side(lab: Lab, chosen: list[systems.System], rounds: int, figures: report.Figures) -> None:
    """Measure traffic while all systems run, each on three hosts of its own."""
    async with contextlib.AsyncExitStack() as stack:
        clusters = []
        for number, system in enumerate(chosen):
            part = copy.copy(lab)
            part.hosts = {host.name: host for host in list(lab)[3 * number : 3 * number + 3]}
            stage = await stack.enter_async_context(systems.Stage(part, system))
            await stage.form()
            clusters.append((stage, figures.recorder(system.name)))
        for _ in range(rounds):
            await traffic.in_turns(traffic.packet_probes, clusters)
            await traffic.in_turns(traffic.web_probes, clusters, turns=3)


if __name__ == "__main__":
    main()
