"""When the library repeats a request, and when a wait ends."""

from unittest.mock import Mock

import pytest

from swarm_client.api.errors import ApiError, NoAnswer
from swarm_client.api.polling import retry_request

PASSING, FINAL = ApiError("POST /a", 404, "not yet"), ApiError("POST /a", 400, "never")


def test_a_passing_refusal_is_waited_out():
    request = Mock(side_effect=[PASSING, PASSING, "done"])
    assert retry_request(request, lambda error: error is PASSING, 60, 0) == "done"


@pytest.mark.parametrize(("failure", "timeout"), [(FINAL, 60), (NoAnswer("lost"), 60), (PASSING, 0)])
def test_nothing_else_is_sent_twice(failure, timeout):
    with pytest.raises(type(failure), match=failure.cause):
        retry_request(Mock(side_effect=[failure, "done"]), lambda error: error is PASSING, timeout, 0)


async def test_only_a_healthy_cluster_or_check_mode_ends_the_wait_for_readiness(door, module):
    assert (await module("swarm_ready", wait_timeout=0))["problems"]
    assert (await module("swarm_ready", check=True))["nodes"] == 0
    await door.call("POST", "/swarm/init", {})
    assert (await module("swarm_ready"))["nodes"] == 1
