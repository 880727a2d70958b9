"""A misspelt name never looks like success, and an error reads well in `swarm`."""

import re

import pytest

from swarm_agent.api.logs import incomplete
from swarm_agent.model.errors import FailedPrecondition, InvalidArgument
from swarm_cli.project import log_streams
from swarm_client.api.errors import ApiError

from .test_history import shop  # noqa: F401

MISSPELT = """
    -p typo down, -p typo down --dry-run, -p typo history, -p typo history --json, -p typo env ls, -p typo ps
    -p typo logs, -p typo restart, down typo, ps typo, logs typo, restart typo, env rm typo, config typo
    explain typo, explain --lose typo, rebalance typo, update pause typo, route ls typo, route renew typo
    volume inspect typo, volume rm typo, volume release typo, volume move typo --cancel, volume backups typo
    volume backup typo --cancel, volume verify typo --last, volume recover typo, volume handover typo
    image copies --without typo, ui token rm typo, access rm typo
"""


async def test_each_verb_fails_and_repeats_the_name(shop):  # noqa: F811
    await shop.deploy(1)
    for line in MISSPELT.strip().replace("\n", ",").split(","):
        said = await shop(line, code=1)
        assert "typo" in said and "rpc error" not in said and "swarmctl" not in said, line
    assert "no replica 7" in await shop("logs web --index 7", code=1)


async def test_a_script_may_take_a_stack_down_twice(shop):  # noqa: F811
    shop.write(1)
    assert re.search(r"warning: .*no stack shop", await shop("down"))
    await shop.deploy(1)
    assert "Nothing was changed." in await shop("down --dry-run")
    for _ in range(2):
        assert "no stack" not in await shop("-p shop down")
    await shop("-p shop down --forget")
    for line in ("down --forget", "env rm --all --yes"):
        assert re.search(r"warning: .*no stack shop", await shop(f"-p shop {line}"))


async def test_a_name_that_may_be_new_gets_a_warning(shop):  # noqa: F811
    await shop.deploy(1)
    assert re.search(r"warning: .*no stack typo", await shop("-p typo env set A=1"))
    assert "warning" not in await shop("-p typo env set B=1")
    assert "profile typo" in await shop("--profile typo config")


async def test_a_rebalance_speaks_only_of_what_it_has_checked(shop):  # noqa: F811
    await shop.deploy(1)
    assert "all services" not in await shop("rebalance shop_web")


async def test_the_remedy_stands_below_the_cause_and_a_users_text_stays(shop):  # noqa: F811
    said = await shop("notify test", code=1)
    assert said.endswith("error: the cluster has no addresses for notifications\n       run: swarm notify set FILE\n")
    assert "no route for swarmctl" in await shop("route ls swarmctl", code=1)


def test_only_the_answer_for_dockers_clients_has_the_code():
    error = FailedPrecondition("it is moving", remedy="wait")
    assert str(error) == "it is moving; wait"
    assert error.answer() == {
        "message": "rpc error: code = FailedPrecondition desc = it is moving; wait",
        "cause": "it is moving",
        "remedy": "wait",
    }


def test_an_answer_without_fields_loses_only_its_own_code():
    quoted = "label 'rpc error: code = X desc = swarmctl top' is invalid"
    assert ApiError("POST /", 400, InvalidArgument(quoted).answer()["message"]).reason == quoted


@pytest.mark.parametrize("tty", [False, True])
def test_an_incomplete_log_is_a_problem_and_no_line(tty, monkeypatch):
    class Stream:
        def read_frames(self, tty):
            yield 1 if tty else log_streams.SYSTEM, incomplete(["node a is not available"])

        def close(self):
            pass

    monkeypatch.setattr(log_streams, "open_stream", lambda *_, **__: Stream())
    task = {"ID": "t", "Status": {"State": "running"}, "Spec": {"ContainerSpec": {"TTY": tty}}}
    log = log_streams.EngineLog("", task, "web.1", {})
    assert list(log.lines(follow=False)) == []
    assert log.problem == "the log of web.1 is incomplete: node a is not available"
