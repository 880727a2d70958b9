"""The alerts fire when they should, and Prometheus understands all queries of the dashboard.

`tests/lab/test_failures.py` checks that the hosts serve the metrics that these queries use.
"""

from __future__ import annotations

import json
from pathlib import Path

from tests.prometheus import ALERTS, DASHBOARD, promtool, queries


def test_the_alerts_are_valid_and_fire_when_they_should() -> None:
    checked = promtool("check", "rules", str(ALERTS))
    assert checked.returncode == 0, checked.stderr
    tested = promtool("test", "rules", str(Path(__file__).with_name("alerts.yml")))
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
