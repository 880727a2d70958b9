"""How the benchmark reads figures and writes its page."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.bench.report import OURS, SWARM, Figures, by_hand, document, picture
from tests.bench.web import read_report


def test_a_new_run_opens_with_the_main_rows_and_keeps_the_handwritten_section(tmp_path: Path) -> None:
    page, reasons = tmp_path / "benchmarks.md", "\n## Where Swarm is ahead\n\n- Here.\n"
    assert by_hand(page) == ""
    figures = Figures({case: {OURS: [1.0], SWARM: [2.0]} for case in ("swarm init", "latency of a name")})
    page.write_text(document(figures, rounds=1, engine="dockerd", load=[], date="today", reasons=reasons))
    assert by_hand(page) == reasons
    main, other = page.read_text().split(reasons)
    assert "| latency of a name |" in main and "| latency of a name |" not in other
    assert "| swarm init |" in other and "| swarm init |" not in main


def test_the_picture_shows_a_lower_rate_as_more_time() -> None:
    assert "2.00×" in picture(Figures({"throughput, task to task on another host": {OURS: [5.0], SWARM: [10.0]}}))


def test_a_run_of_wrk_counts_only_without_failed_requests() -> None:
    text = "    Latency   310.00us  1.00ms  9.00ms   98.99%\n     99%  750.00us\nRequests/sec:  1234.50\n"
    assert read_report(text) == (1234.5, 0.75)
    with pytest.raises(RuntimeError, match="requests failed"):
        read_report(text + "  Socket errors: connect 0, read 3, write 0, timeout 0\n")
