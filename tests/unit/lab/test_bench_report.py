"""How the benchmark reads figures and writes its page."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.bench.report import OURS, SWARM, Figures, by_hand, picture
from tests.bench.web import read_report


def test_only_the_handwritten_last_section_is_kept(tmp_path: Path) -> None:
    document = tmp_path / "benchmarks.md"
    assert by_hand(document) == ""
    document.write_text("# Beside Docker Swarm\n\n| old | figures |\n")
    assert by_hand(document) == ""
    document.write_text("# Beside Docker Swarm\n\n| old | figures |\n\n## What falls short, and why\n\n- Much.\n")
    assert by_hand(document) == "\n## What falls short, and why\n\n- Much.\n"


def test_the_picture_shows_a_lower_rate_as_more_time() -> None:
    assert "2.00×" in picture(Figures({"throughput, task to task on another host": {OURS: [5.0], SWARM: [10.0]}}))


def test_a_run_of_wrk_counts_only_without_failed_requests() -> None:
    text = "    Latency   310.00us  1.00ms  9.00ms   98.99%\n     99%  750.00us\nRequests/sec:  1234.50\n"
    assert read_report(text) == (1234.5, 0.75)
    with pytest.raises(RuntimeError, match="requests failed"):
        read_report(text + "  Socket errors: connect 0, read 3, write 0, timeout 0\n")
