"""Turns figures into docs/benchmarks/docker-swarm.md: medians, their spread, the ratio, and a chart of the ratios."""

from __future__ import annotations

import json
import math
import os
import platform
import statistics
from collections.abc import Callable
from dataclasses import dataclass, field
from html import escape
from pathlib import Path

from swarm_agent import __version__

from .rows import IMPORTANT, sentence

OURS, SWARM = "ours", "Swarm"
ENGINES_ALONE = "engines alone"  # marks a case that measures the lower bound for both systems


@dataclass
class Figures:
    """All measurements, by case (in the order first seen) and system.

    They are saved to a file after each turn, so that an aborted run keeps its results.
    """

    values: dict[str, dict[str, list[float]]] = field(default_factory=dict)

    def add(self, case: str, system: str, value: float) -> None:
        self.values.setdefault(case, {}).setdefault(system, []).append(value)

    def extend(self, other: Figures) -> None:
        for case, by_system in other.values.items():
            for system, values in by_system.items():
                self.values.setdefault(case, {}).setdefault(system, []).extend(values)

    def recorder(self, system: str) -> Callable[[str, float], None]:
        """A function that adds and prints a system's figures."""

        def record(case: str, value: float) -> None:
            self.add(case, system, value)
            print(f"    {system:6} {case}: {value:.3f} {unit(case)}", flush=True)

        return record

    def save(self, path: Path) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(json.dumps(self.values, indent=1))

    @classmethod
    def load(cls, path: Path) -> Figures:
        return cls(json.loads(path.read_text()))

    def ratios(self, case: str) -> list[float]:
        """Each of our values divided by Swarm's value from the same turn."""
        both = self.values[case]
        pairs = zip(both.get(OURS, ()), both.get(SWARM, ()), strict=False)  # an aborted run may lack the last one
        return [ours / swarm for ours, swarm in pairs if swarm]

    def ratio(self, case: str) -> float | None:
        ratios = self.ratios(case)
        return statistics.median(ratios) if ratios else None


def unit(case: str) -> str:
    if "per second" in case:
        return "/s"
    if case.startswith("throughput"):
        return "Gbit/s"
    if case.startswith("latency"):
        return "µs"
    if case.startswith(("GET", "web p99")):
        return "ms"
    if "processor" in case:
        return "%"
    return "MiB" if "memory" in case else "s"


def cell(values: list[float] | None, of: str) -> str:
    """Format the values as "median (minimum-maximum)"."""
    if not values:
        return "–"
    digits = {"/s": 0, "MiB": 0, "µs": 0, "%": 1}.get(of, 2)
    middle, low, high = (f"{value:,.{digits}f}" for value in (statistics.median(values), min(values), max(values)))
    text = f"{middle} {of}".rstrip()
    return text if len(values) == 1 else f"{text} ({low}–{high})"


def table(figures: Figures) -> str:
    """The results as a Markdown table."""
    lines = ["| Case | this project | Docker Swarm | ratio |", "| --- | --- | --- | --- |"]
    for case, by_system in figures.values.items():
        ours, swarm = (cell(by_system.get(name), unit(case)) for name in (OURS, SWARM))
        ratios = figures.ratios(case)
        lines.append(f"| {case} | {ours} | {swarm} | {cell(ratios, '') if ratios else ''} |")
    return "\n".join(lines)


def explained(figures: Figures, cases: list[str]) -> str:
    """The table of these cases with one more column, which says what each row measures."""
    chosen = Figures({case: figures.values[case] for case in cases})
    cells = ["What it measures", "---", *map(sentence, cases)]
    return "\n".join(f"{line} {text} |" for line, text in zip(table(chosen).splitlines(), cells, strict=True))


def picture(figures: Figures) -> str:
    """Logarithmic bars of the most important rows. Rates are inverted, so left of the line is always faster."""
    rows = [
        (case, 1 / ratio if unit(case).endswith("/s") else ratio)
        for case in IMPORTANT
        if case in figures.values and (ratio := figures.ratio(case))
    ]
    height, left, width, middle = 22 * len(rows) + 50, 380, 900, 640
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" font-family="sans-serif" '
        'font-size="12">',
        f'<rect width="{width}" height="{height}" fill="white"/>',
        f'<text x="{middle}" y="18" text-anchor="middle" font-weight="bold">time for the same work, Swarm = 1</text>',
    ]
    scale = (middle - left - 40) / math.log(16)
    for number, (case, ratio) in enumerate(rows):
        y = 34 + 22 * number
        end = middle + scale * max(-math.log(16), min(math.log(16), math.log(ratio)))
        colour = "#2a9d5c" if ratio <= 1 else "#c8553d"
        anchor, offset = ("end", -4) if ratio <= 1 else ("start", 4)
        parts += [
            f'<text x="{left - 10}" y="{y + 12}" text-anchor="end">{escape(case)}</text>',
            f'<rect x="{min(end, middle):.1f}" y="{y}" width="{abs(end - middle):.1f}" height="16" fill="{colour}"/>',
            f'<text x="{end + offset:.1f}" y="{y + 12}" text-anchor="{anchor}">{ratio:.2f}×</text>',
        ]
    parts += [f'<line x1="{middle}" y1="28" x2="{middle}" y2="{height - 12}" stroke="black"/>', "</svg>"]
    return "\n".join(parts) + "\n"


def machine() -> str:
    """A description of this machine: CPU, memory and kernel."""
    cpu = next(
        (
            line.split(":")[1].strip()
            for line in Path("/proc/cpuinfo").read_text().splitlines()
            if line.startswith("model name")
        ),
        platform.machine(),
    )
    memory = int(Path("/proc/meminfo").read_text().split()[1]) / 2**20
    return f"{os.cpu_count()} cores ({cpu}), {memory:.0f} GiB, Linux {platform.release()}"


def by_hand(path: Path) -> str:
    """The handwritten section between the two tables of the existing document. A new run keeps it."""
    text = path.read_text() if path.exists() else ""
    _, begins, rest = text.partition("\n## Where Swarm is ahead")
    return begins + rest.partition("\n## All other rows")[0]


def document(
    figures: Figures, *, rounds: int, engine: str, load: list[tuple[float, float]], date: str, reasons: str
) -> str:
    loads = ", ".join(f"{before:.1f}" for before, _ in load)
    return f"""# Beside Docker Swarm

Both systems ran on one machine, on three hosts each, and took turns. The tables have medians, with the lowest and
highest value in brackets. Each turn gives one ratio. Below 1, this project is faster (for rates and throughput:
above 1).

{explained(figures, [case for case in IMPORTANT if case in figures.values])}

![The ratios of these rows](docker-swarm.svg)

Command: `make bench`, {rounds} rounds on {date}: version {__version__} against {engine}.
Machine: {machine()}. It runs all hosts, both systems and the client.
Load average at the start of each round: {loads}. It includes the start of the hosts, or the previous round.
{reasons}
## All other rows

{explained(figures, [case for case in figures.values if case not in IMPORTANT])}

## Method

- In a turn, one system runs a case and then the other, in alternating order. The same client drives both through the
  Engine API. Each run waits until the machine is at rest. The other system's cluster is idle meanwhile.
- Times run from just before the request or the failure until the API shows the result. The client asks every 20 ms,
  and every 200 ms about 100 services.
- This project's agent runs beside the engine, Swarm inside it. So the idle figures of `agent` come on top of an
  engine's; those of `dockerd` contain it.
- A worker's idle memory is lowest in the first round. In later rounds, the same process has been a manager before.
- Services restart without delay, update two tasks at a time with the default monitor, and use an image that stops at
  once.
- The rates of creates use an image with a digest. All other services name only a tag.
- A round has 15 short turns for names and traffic, and 3 for web requests.
- The client is on one host and the servers are on another. Published ports are used at a third one. "Host to host" uses
  no cluster network. Swarm's VIPs and published ports need IPVS; `make bench NAME=on_vms` compares them on VMs.
- Both systems start with bridge netfilter off, as on a freshly booted host. Swarm's engine turns it on.
- A power failure first cuts the host's link. The time to kill the host is part of both figures.
"""
