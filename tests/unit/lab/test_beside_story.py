"""How tests/beside/story.py parses, runs and compares the commands of the comparison with Docker Swarm."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.beside import story
from tests.beside.story import Answer, Step

FINE = Answer(0, "web\n", "")
BETWEEN = Answer(1, "", "Error response from daemon: rpc error: code = Unknown desc = update out of sequence\n")


def steps(*lines: str) -> list[Step]:
    return story.parse({"chapter": "\n".join(lines)})


def typed(monkeypatch: pytest.MonkeyPatch, line: str, *answers: Answer) -> tuple[Answer, int]:
    """Run a line against a sequence of answers. Returns the recorded answer and the number of attempts."""
    given = iter(answers)
    count = 0

    def answer(*_: object) -> Answer:
        nonlocal count
        count += 1
        return next(given)

    monkeypatch.setattr(story, "_type", answer)
    (kept,) = story.tell(steps(line), lambda _: Path("/nowhere"), {})
    return kept, count


def test_the_pattern_of_a_continued_line_has_no_indentation() -> None:
    (step,) = steps("service ps web =>     ^web.1,Running")
    assert step.wanted == "^web.1,Running"


def test_a_command_is_retried_after_a_version_conflict(monkeypatch: pytest.MonkeyPatch) -> None:
    assert typed(monkeypatch, "service update web", BETWEEN, BETWEEN, FINE) == (FINE, 3)


def test_other_errors_are_recorded_without_a_retry(monkeypatch: pytest.MonkeyPatch) -> None:
    refused = Answer(1, "", "Error: no such service: web\n")
    assert typed(monkeypatch, "service update web", refused) == (refused, 1)


def test_a_command_is_repeated_until_its_pattern_matches(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(story.time, "sleep", lambda _: None)
    assert typed(monkeypatch, "service ls => web", Answer(0, "", ""), FINE) == (FINE, 2)


def test_short_ids_in_the_first_column_are_masked_even_without_digits() -> None:
    assert story.tidy("abcdefghijkl   web\nk3jx5yq0p2ab   db\n") == ["SHORTID web", "SHORTID db"]
    assert story.tidy("a word of twelve: abcdefghijkl\n") == ["a word of twelve: abcdefghijkl"]
