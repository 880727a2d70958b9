"""The alerts fire when they should, and Prometheus understands all queries of the dashboard.

`tests/lab/test_failures.py` checks that the hosts serve the metrics that these queries use.
"""

from __future__ import annotations

import json
from pathlib import Path

from swarm_agent.node import cluster_metrics, router_metrics
from tests.memory_store import memory_store
from tests.prometheus import ALERTS, DASHBOARD, metrics_named, promtool, queries


def test_the_alerts_are_valid_and_fire_when_they_should() -> None:
    checked = promtool("check", "rules", str(ALERTS))
    assert checked.returncode == 0, checked.stderr
    tested = promtool("test", "rules", *map(str, Path(__file__).parent.glob("*alerts.yml")))
    assert tested.returncode == 0, tested.stdout + tested.stderr


def test_prometheus_understands_the_dashboard(tmp_path: Path) -> None:
    rules = [{"record": f"query:{number}", "expr": query} for number, query in enumerate(queries())]
    file = tmp_path / "rules.yml"
    file.write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
    checked = promtool("check", "rules", str(file))
    assert checked.returncode == 0, checked.stderr
    panels = json.loads(DASHBOARD.read_text())["panels"]
    assert len({panel["id"] for panel in panels}) == len(panels)
    places = [panel["gridPos"] for panel in panels]
    taken = [
        (x, y) for at in places for x in range(at["x"], at["x"] + at["w"]) for y in range(at["y"], at["y"] + at["h"])
    ]
    assert len(set(taken)) == len(taken), "panels overlap"


async def test_a_manager_without_routes_and_volumes_declares_their_metrics() -> None:
    text = "".join((*cluster_metrics.families(memory_store().view(), 0), *router_metrics.families(None, ())))
    named = {name.removesuffix("_bucket") for name in metrics_named()}
    wanted = {name for name in named if name.startswith(("swarm_volume", "swarm_route", "swarm_cert", "swarm_http"))}
    assert wanted and [name for name in wanted if f"# TYPE {name} " not in text] == []
