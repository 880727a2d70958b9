"""The recorded answers that test doubles give are those of the engine that runs here."""

import contextlib

import pytest

from tests.engine_answers.recorder import name_recording, record_engine
from tests.engine_answers.recordings import RECORDINGS
from tests.support.private_engine import PrivateEngine, missing

pytestmark = pytest.mark.skipif(bool(missing()), reason=missing() or "-")


def rank(recording):
    return [int(number) for number in recording.partition("-")[0].split(".")]


def test_the_engine_answers_as_recorded():
    """An engine without a recording must answer like the newest earlier one. If it does not, record it with
    `python -m tests.engine_answers.recorder`, and the unit tests show what the difference means."""
    with contextlib.closing(PrivateEngine()) as engine:
        answers, name = record_engine(engine), name_recording(engine)
    of_store = [it for it in RECORDINGS if it.partition("-")[2] == engine.store]
    recorded = RECORDINGS[max((it for it in of_store if rank(it) <= rank(name)), key=rank)]
    assert answers["images"] == recorded["images"]
    assert answers["errors"] == recorded["errors"]
