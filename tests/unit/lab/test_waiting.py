"""`until` returns the answer, says what it saw last, and hides no error."""

import asyncio

import pytest

from tests.support.waiting import until


async def test_the_first_true_answer_of_an_async_question_is_returned():
    answers = iter([None, [], ["a"]])
    assert await until(lambda: asyncio.sleep(0, next(answers))) == ["a"]


async def test_a_question_that_hangs_fails_with_the_description():
    with pytest.raises(AssertionError, match="nothing came"):
        await until(lambda: asyncio.Event().wait(), 0.01, describe=lambda: "nothing came")


async def test_an_error_of_the_question_ends_the_wait_unless_it_is_expected():
    def question():
        raise TimeoutError("of the question")

    with pytest.raises(TimeoutError, match="of the question"):
        await until(question)
    with pytest.raises(AssertionError, match="of the question"):
        await until(question, 0.01, despite=(TimeoutError,))
