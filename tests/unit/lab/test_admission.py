"""A file begins only if the machine has time for it."""

from tests.admission import WINDOW, wait_for_room


def test_each_core_gets_a_file_however_busy_the_machine_is():
    samples = [0.0]
    wait_for_room(lambda: 1, samples.pop, cores=2)
    assert samples == [0.0]


def test_a_further_file_waits_for_idle_time_that_is_more_than_a_pause():
    pause, busy, half_idle = [2.0] * 4, [0.0] * WINDOW, [0.5] * WINDOW
    samples = [*pause, *busy, *half_idle, 0.0]
    wait_for_room(lambda: 2, lambda: samples.pop(0), cores=2)
    assert samples == [0.0]


def test_a_further_file_begins_when_another_has_ended():
    running = [3, 2, 1, 0]
    wait_for_room(lambda: running.pop(0), lambda: 0.0, cores=2)
    assert running == [0]
