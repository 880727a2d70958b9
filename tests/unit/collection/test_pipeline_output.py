"""What `deploy` and `rollback` print for programs, and into a pipeline's log."""

import asyncio
import io
import json

import pytest

from swarm_agent.manager.releases.readiness import Readiness
from swarm_cli import output as printing
from swarm_cli.main import main
from swarm_client.deploy.progress import FAILED, READY, UP, WORKING, Status
from swarm_client.resources import releases

from .test_history import shop  # noqa: F401

# ruff: noqa: F811

ROUTED = {"labels": {"swarm.http.host": "shop.test"}, "expose": [80]}


@pytest.fixture
def document(shop, capsys):
    """Runs a verb with --json. All of standard output must be one document."""

    async def run(line, code=0):
        ended = await asyncio.to_thread(main, ["--host", f"unix://{shop.door.path}", *line.split(), "--json"])
        out, errors = capsys.readouterr()
        assert ended == code and "hidden" not in out, out + errors
        return {**json.loads(out), "stderr": errors}

    return run


async def test_a_deployment_gives_its_plan_result_and_urls_without_values(shop, document, monkeypatch):
    monkeypatch.setenv("PASSWORD", "hidden")
    shop.write(1, command="serve --password=${PASSWORD}", **ROUTED)
    planned, done = await document("deploy --dry-run"), await document("deploy")
    assert [(it["Result"], it["Changed"]) for it in (planned, done)] == [("planned", False), ("succeeded", True)]
    assert planned["Plan"] == done["Plan"] and "+ service shop_web" in done["stderr"]
    web = done["Plan"][-1]
    assert (web["Action"], web["Name"], web["Variables"]) == ("create", "shop_web", ["V1"]) and "args" in web["Fields"]
    assert [(it["Service"], it["URL"]) for it in done["URLs"]] == [("web", "https://shop.test/")]
    again = await document("deploy")
    assert (again["Plan"], again["Changed"], again["URLs"]) == ([], False, done["URLs"])


async def test_a_rollback_gives_the_same_document_and_never_asks(shop, document):
    for version in (1, 2):
        await shop.deploy(version, **ROUTED)
    unasked = await document("rollback", code=1)
    assert "--yes" in unasked["Error"] and not unasked["Changed"]
    assert (await document("rollback --dry-run"))["Plan"] == unasked["Plan"]
    done = await document("rollback --yes")
    assert (done["Result"], done["Restores"], done["URLs"][0]["URL"]) == ("succeeded", 1, "https://shop.test/")
    assert [it["Variables"] for it in done["Plan"] if it["Kind"] == "service"] == [["V1", "V2"]]


async def test_each_failure_gives_a_document(shop, document, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    unread = await document("deploy", code=1)
    assert (unread["Result"], unread["Plan"]) == ("failed", []) and unread["Error"] in unread["stderr"]
    shop.write(1)
    monkeypatch.setattr(Readiness, "compute_status", lambda *_: Status(FAILED, "it ended"))
    failed = await document("deploy", code=1)
    assert "it ended" in failed["Error"] and failed["Changed"] and failed["Services"][0]["State"] == "failed"
    monkeypatch.setattr(releases, "await_news", interrupt)
    stopped = await document("deploy", code=130)
    assert stopped["Result"] == "interrupted" and "`swarm cancel`" in stopped["Error"]


def test_a_log_gets_the_result_of_a_service_and_the_reason_for_a_long_wait(monkeypatch):
    stream = io.TextIOWrapper(io.BytesIO(), "utf-8")
    output = printing.Output(stream, stream)
    steps = [(1, WORKING, "pending"), (2, WORKING, "no node"), (40, WORKING, "no node"), (90, WORKING, "no node")]
    for now, state, text in [*steps, (91, READY, "1/1"), (92, UP, "1/1"), (93, READY, "1/1")]:
        monkeypatch.setattr(printing.time, "monotonic", lambda now=now: now)
        output.progress({"web": Status(state, text)})
    lines = stream.buffer.getvalue().decode().splitlines()
    assert [line.split(maxsplit=2)[2] for line in lines[1:]] == ["working  no node", "ready    1/1"]
