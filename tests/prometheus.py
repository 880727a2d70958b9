"""Runs promtool, which validates Prometheus input, and lists the metrics that the dashboard and the alerts use."""

from __future__ import annotations

import fcntl
import json
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
ALERTS = ROOT / "monitoring" / "alerts.yml"
DASHBOARD = ROOT / "monitoring" / "grafana.json"
CACHE = ROOT / ".cache" / "promtool"
METRIC = re.compile(r"\b(?:swarm|engine|process)_[a-z_]+")


def promtool(*arguments: str, text: str = "") -> subprocess.CompletedProcess[str]:
    """Run promtool. It is extracted from Debian's `prometheus` package, whose installation would start a server."""
    program = shutil.which("promtool") or str(_unpacked())
    return subprocess.run([program, *arguments], input=text, capture_output=True, text=True, check=False, timeout=60)


def _unpacked() -> Path:
    CACHE.parent.mkdir(exist_ok=True)
    with CACHE.with_suffix(".lock").open("w") as lock:  # tests run in several processes
        fcntl.flock(lock, fcntl.LOCK_EX)
        if CACHE.exists():
            return CACHE
        with tempfile.TemporaryDirectory(dir=CACHE.parent) as name:
            download = "apt-get download -qq prometheus"
            subprocess.run(f"{download} || {{ apt-get update -qq; {download}; }}", shell=True, check=True, cwd=name)
            (package,) = Path(name).glob("*.deb")
            subprocess.run(["dpkg-deb", "--extract", str(package), f"{name}/root"], check=True)
            Path(name, "root/usr/bin/promtool").rename(CACHE)
    return CACHE


def queries() -> list[str]:
    """All queries of the dashboard, with an interval in place of Grafana's variable."""
    panels = json.loads(DASHBOARD.read_text())["panels"]
    found = [target["expr"] for panel in panels for target in panel.get("targets", ())]
    return [query.replace("$__rate_interval", "5m") for query in found]


def metrics_named() -> set[str]:
    """The metrics that the dashboard and the alerts need."""
    alerts = re.findall(r"expr: (.*)", ALERTS.read_text())
    return {name for query in (*queries(), *alerts) for name in METRIC.findall(query)}


def samples(text: str) -> dict[str, float]:
    """The values in a scrape, by name with labels."""
    pairs = (line.rpartition(" ") for line in text.splitlines() if line and not line.startswith("#"))
    return {name: float(value) for name, _, value in pairs}
