"""The tutorial's test and the fault test notice what they should."""

from contextlib import closing

import pytest

from tests.support.reader import Reader, Step, sections
from tests.support.records import NO_ANSWER, NO_DATABASE, SAVED, Excuse, Request, violations


def test_lost_doubled_and_foreign_records_are_found():
    requests = [Request(record, "host1", 0, 1, SAVED) for record in "abc"]
    assert violations(requests, [], [*"abc"]) == {}
    assert violations(requests, [], [*"bbcx"]) == {"lost": ["a"], "doubled": ["b"], "never sent": ["x"]}


@pytest.mark.parametrize(
    ("excuse", "holds"),
    [
        (Excuse(11, 20), True),
        (Excuse(0, 10, NO_ANSWER, "host1"), True),
        (Excuse(0, 9), False),
        (Excuse(13, 20), False),
        (Excuse(0, 20, NO_DATABASE), False),
        (Excuse(0, 20, host="host2"), False),
    ],
)
def test_a_failure_needs_an_excuse_for_its_time_host_and_outcome(excuse, holds):
    assert (violations([Request("a", "host1", 10, 12, NO_ANSWER)], [excuse], ["a"]) == {}) is holds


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
