"""`make bench`: measures this project and Docker Swarm in turns; writes docs/benchmarks/docker-swarm.md.

    python -m tests.bench [--rounds 3] [--only one|three|traffic] [--systems ours] [--cases NAME[:TURNS] …] [--out PAGE]

Each system has three hosts of one lab. In a round, each case has one turn, or as many as follow its name. A run of
only some cases or systems prints its table, and writes a page only with --out.

The times are only reported, never checked. With LAB_DEPLOYED=1, the hosts keep the agent that they already have.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import copy
import datetime
import os
import sys
import time
from pathlib import Path

from tests.support.clusterkit import with_agents
from tests.support.labkit import ROOT, Lab

from . import cases, report, systems, traffic
from .rest import comes_to_rest
from .turns import Turns

PAGE = ROOT / "docs" / "benchmarks" / "docker-swarm.md"
RAW = ROOT / ".cache" / "bench.json"
PHASES = {"one": cases.ONE_MANAGER, "three": cases.THREE_MANAGERS}
TRAFFIC = {"packets": (traffic.packet_probes, traffic.TURNS), "web": (traffic.web_probes, 3)}
"""The probes, and their turns in a round."""

NAMES = {phase: [case.__name__ for case in its] for phase, its in PHASES.items()} | {"traffic": list(TRAFFIC)}
USUAL_TURNS = {name: TRAFFIC[name][1] if name in TRAFFIC else 1 for names in NAMES.values() for name in names}


def case_and_turns(text: str) -> tuple[str, int]:
    name, _, turns = text.partition(":")
    if name not in USUAL_TURNS:
        raise argparse.ArgumentTypeError(f"there is no case {name}; choose from {', '.join(USUAL_TURNS)}")
    return name, int(turns or USUAL_TURNS[name])


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", choices=NAMES, help="one manager, three managers, or traffic alone")
    parser.add_argument("--systems", nargs="+", choices=("ours", "swarm"), default=["ours", "swarm"])
    parser.add_argument("--cases", nargs="+", type=case_and_turns, metavar="NAME[:TURNS]", help=", ".join(USUAL_TURNS))
    parser.add_argument("--out", type=Path)
    options = parser.parse_args()
    chosen = [system for system in (systems.OURS, systems.SWARM) if system.name.lower() in options.systems]
    allowed = NAMES[options.only] if options.only else USUAL_TURNS
    wanted = {name: turns for name, turns in dict(options.cases or USUAL_TURNS).items() if name in allowed}
    lab = with_agents(Lab.up(3 * len(chosen)))
    systems.depart(lab)
    engine = lab.host("host1").engine("version --format {{.Server.Version}}").out
    figures = report.Figures()
    try:
        load, failed = asyncio.run(measure(lab, chosen, wanted, options.rounds, figures))
    finally:
        print(report.table(figures))
        systems.depart(lab)
        systems.restore(lab)
        Lab().shrink(3)
    is_whole = wanted.keys() == USUAL_TURNS.keys() and len(chosen) == 2
    if page := options.out or (PAGE if is_whole else None):
        run = {"rounds": options.rounds, "engine": f"dockerd {engine}", "date": datetime.date.today().isoformat()}
        text = report.document(figures, **run, load=load, reasons=report.by_hand(page))
        page.parent.mkdir(parents=True, exist_ok=True)
        page.write_text(text)
        page.with_suffix(".svg").write_text(report.picture(figures))
    if failed:
        sys.exit(f"these turns failed, and their figures are left out: {', '.join(failed)}")


async def measure(
    lab: Lab, chosen: list[systems.System], wanted: dict[str, int], rounds: int, figures: report.Figures
) -> tuple[list[tuple[float, float]], list[str]]:
    """`wanted` has the turns of each case. Returns the load at the start of each round, and the failed turns."""
    async with contextlib.AsyncExitStack() as stack:
        stages = []
        for number, system in enumerate(chosen):
            part = copy.copy(lab)
            part.hosts = {host.name: host for host in list(lab)[3 * number : 3 * number + 3]}
            stages.append(await stack.enter_async_context(systems.Stage(part, system)))
        turns, load = Turns(stages, figures), []
        for number in range(rounds):
            print(f"round {number + 1} of {rounds}", flush=True)
            load.append((os.getloadavg()[0], time.time()))
            for case in cases_of_round(wanted):
                await turns.take(case)
                figures.save(RAW)
        await measure_traffic(stages, {name: rounds * wanted[name] for name in TRAFFIC if name in wanted}, figures)
    if turns.disturbed:
        print(f"{turns.disturbed} runs started on a busy machine")
    return load, turns.failed


def cases_of_round(wanted: dict[str, int]) -> list[cases.Case]:
    """The cases in their order, each once for each of its turns. A phase's first case forms its cluster."""
    found = []
    for phase, (forming, *others) in PHASES.items():
        if any(name in wanted for name in NAMES[phase]):
            found += [forming] * max(1, wanted.get(forming.__name__, 1))
            found += [case for case in others for _ in range(wanted.get(case.__name__, 0))]
    return found


async def measure_traffic(stages: list[systems.Stage], wanted: dict[str, int], figures: report.Figures) -> None:
    if not wanted:
        return
    for stage in stages:
        await stage.dissolve()
        await stage.form()
    clusters = [(stage, figures.recorder(stage.system.name)) for stage in stages]
    for name, turns in wanted.items():
        await comes_to_rest()
        await traffic.in_turns(TRAFFIC[name][0], clusters, turns)
        figures.save(RAW)


if __name__ == "__main__":
    main()
