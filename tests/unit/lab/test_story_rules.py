"""The tutorial's test and the fault test notice what they should."""

import ssl
from contextlib import closing
from types import SimpleNamespace

import pytest

from tests.support.alarms import Cause, unnamed
from tests.support.excuses import LIMITS, Excuse, for_cut_link, for_hung_engine, for_lost_host, for_move
from tests.support.reader import Reader, Step, sections
from tests.support.records import NO_ANSWER, NO_DATABASE, SAVED, Request, longest_gap, post, violations


def test_lost_doubled_and_foreign_records_are_found():
    requests = [Request(record, "host1", 0, 1, SAVED) for record in "abc"]
    assert violations(requests, [], [*"abc"]) == {}
    assert violations(requests, [], [*"bbcx"]) == {"lost": ["a"], "doubled": ["b"], "never sent": ["x"]}


@pytest.mark.parametrize(
    ("excuse", "holds"),
    [
        (Excuse(11, 20, NO_ANSWER), True),
        (Excuse(0, 10, NO_ANSWER, "host1"), True),
        (Excuse(0, 9, NO_ANSWER), False),
        (Excuse(13, 20, NO_ANSWER), False),
        (Excuse(0, 20, NO_DATABASE), False),
        (Excuse(0, 20, NO_ANSWER, host="host2"), False),
    ],
)
def test_a_failure_needs_an_excuse_for_its_time_host_and_outcome(excuse, holds):
    assert (violations([Request("a", "host1", 10, 12, NO_ANSWER)], [excuse], ["a"]) == {}) is holds


@pytest.mark.parametrize(
    ("seconds", "at", "kind", "name", "holds"),
    [
        (70, 130, "engine", "host2", True),
        (70, 165, "engine", "host2", False),
        (70, 130, "engine", "host3", False),
        (70, 130, "service", "host2", False),
        (50, 0, "", "", True),
    ],
)
def test_a_client_that_fails_for_a_minute_needs_a_problem_with_host_and_cause(seconds, at, kind, name, holds):
    requests = [Request("a", "host1", 100 + n, 101 + n, NO_ANSWER if n % 2 else SAVED) for n in range(seconds)]
    causes = [Cause("engine", ("host3",), 10), Cause("engine", ("host2",), 99)]
    assert (unnamed(requests, causes, [(at, {"kind": kind, "name": name, "text": ""})]) == []) is holds


def excuses_of(kind, seconds):
    """The widest excuses of a fault from which the product recovers after this time."""
    if kind == "drain":
        return for_move(0, seconds)
    if kind == "engine":
        return for_hung_engine(0, seconds, has_database=True)
    if kind == "cut_link":
        return for_cut_link(["host1", "host2"], "host1", 0, seconds)
    return for_lost_host(kind, "host1", ["host1"], ["host1"], 0, seconds, seconds)


@pytest.mark.parametrize("kind", LIMITS)
def test_a_short_outage_is_excused_and_one_of_290_seconds_is_not(kind):
    def found(seconds):
        history = [Request(str(at), "host1", at, at + 1, NO_DATABASE) for at in range(seconds)]
        return list(violations(history, excuses_of(kind, seconds), []))

    assert (found(10), found(290)) == ([], ["failed without cause"])


def test_a_lost_host_without_tasks_excuses_only_its_own_clients():
    excuses = for_lost_host("kill", "host1", ["host2"], ["host2", "host3"], 0, 5, 20)
    assert excuses == [Excuse(0, 20, NO_ANSWER, "host1")]


@pytest.mark.parametrize(
    ("answer", "excused"),
    [((503, ""), True), (ConnectionResetError(), True), ((404, ""), False), (ssl.SSLCertVerificationError(), False)],
)
def test_a_404_or_a_bad_certificate_is_never_excused(answer, excused):
    def ask(*_):
        if isinstance(answer, Exception):
            raise answer
        return answer

    request = Request("a", "host1", 1, 2, *post(SimpleNamespace(ask=ask), "a"))
    assert any(excuse.covers(request) for kind in LIMITS for excuse in excuses_of(kind, 10)) is excused


def test_the_longest_gap_is_that_of_one_client_in_the_period():
    history = [Request("", "host1", at, at, SAVED) for at in (0, 50, 51, 58, 60)]
    history += [Request("", "host2", at, at, SAVED) for at in range(61)] + [Request("", "host1", 54, 54, NO_ANSWER)]
    assert longest_gap(history, 50, 60) == 7


def test_a_reader_keeps_one_shell_and_compares_output_and_exit_codes(tmp_path):
    page = tmp_path / "page.md"
    page.write_text("# One\n\n```console\n$ A=1\n$ cat <<END\nis $A\nEND\n…s 1\n$ false  # fails\n```\n")
    steps = sections(page)["One"]
    assert steps == [Step("A=1"), Step("cat <<END\nis $A\nEND", ("…s 1",)), Step("false  # fails")]
    with closing(Reader()) as reader:
        reader.follow(steps)
        for wrong in (Step("echo a", ("b",)), Step("false | true"), Step("true  # fails")):
            with pytest.raises(AssertionError):
                reader.follow([wrong])
