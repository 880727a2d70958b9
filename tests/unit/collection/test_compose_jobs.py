"""Compose's top-level `jobs`, and jobs that lose their schedule, from the file to the agent's store."""

import io
import json
import random

import pytest
import yaml

from swarm_agent.manager.control.services import update_service
from swarm_agent.manager.ends.records import find_open_run
from swarm_agent.model.objects import Service
from swarm_cli.main import main

from .test_history import shop
from .test_job_verbs import declare_job

__all__ = ["shop"]

NIGHTLY = {"cron": "30 2 * * *", "timezone": "Europe/Berlin", "concurrency": "queue", "missed_fires": "skip"}
BY_HAND = {"image": "report", "triggers": {"manual": True}}
UNSCHEDULED = {"report": {"image": "report", "deploy": {"mode": "replicated-job"}}}


def write(shop, web=(), others=(), **report):
    document = {
        "services": {"web": {"image": "web", **dict(web)}},
        "jobs": {"report": BY_HAND | report, **dict(others)},
    }
    (shop.folder / "compose.yaml").write_text(yaml.safe_dump(document))


def has_begun(shop):
    view = shop.door.store.view()
    return find_open_run(view, view.by_name(Service, "shop_report")) is not None


def read_labels(shop):
    labels = shop.spec("report").labels
    return {name.removeprefix("swarm.job."): text for name, text in labels.items() if name.startswith("swarm.job.")}


async def test_nothing_but_its_trigger_runs_a_job(shop):
    follows_web = {"web": {"condition": "service_started", "restart": True}}
    for version, triggers in enumerate([{"manual": True}, {"schedule": ["0 3 * * *"]}, {"manual": True}]):
        write(shop, {"image": f"web:{version}"}, image=f"report:{version}", triggers=triggers, depends_on=follows_web)
        await shop("deploy")
    for line in ("deploy report", "restart", "rollback --yes", "rollback --yes", "start"):
        await shop(line)
        assert not has_begun(shop), line
    await shop("job run report --detach")
    assert has_begun(shop) and shop.spec("report").task_template.restart_policy.condition == "none"


async def test_a_restart_says_that_it_does_not_wait_for_the_run(shop):
    write(shop)
    await shop("deploy")
    assert "`swarm job ls report`" in await shop("restart report") and has_begun(shop)


async def test_each_key_of_the_triggers_takes_effect(shop):
    write(shop, triggers={"manual": False, "schedule": [NIGHTLY]})
    await shop("deploy")
    policies = {"overlap": "queue", "missed": "skip", "manual": "false", "compose": "true"}
    assert read_labels(shop) == {"cron": "CRON_TZ=Europe/Berlin 30 2 * * *", **policies}
    for line in ("job run report", "run report", "restart report"):
        assert "triggers.manual" in await shop(line, code=1)
    assert not has_begun(shop)


async def test_an_invalid_job_is_refused_with_its_line_before_any_change(shop):
    for keys, words in (
        ({"triggers": None}, "needs a trigger"),
        ({"triggers": {"manual": True, "schedule": ["0 3 * * *"]}}, "triggers.manual"),
        ({"triggers": {"schedule": ["0 3 * * *", "0 4 * * *"]}}, "one schedule"),
        ({"triggers": {"schedule": [{"timezone": "UTC"}]}}, "schedule.cron"),
        ({"triggers": {"schedule": [{**NIGHTLY, "time_zone": "UTC"}]}}, "timezone?"),
        ({"triggers": {"schedule": [{**NIGHTLY, "timezone": "Mars"}]}}, "Mars"),
        ({"triggers": {"schedule": ["61 3 * * *"]}}, "minute"),
        ({"restart": "always"}, "jobs.report.restart"),
        ({"deploy": {"replicas": 2}}, "jobs.report.deploy"),
        ({"volumes_from": ["web"]}, "jobs.report.volumes_from"),
        ({"labels": {"swarm.job.cron": "@daily"}}, "remove the label"),
        ({"web": {"depends_on": ["report"]}}, "services.web.depends_on"),
        ({"web": {"links": ["report"]}}, "services.web.links"),
        ({"others": {"first": BY_HAND}, "depends_on": ["first"]}, "another job"),
        ({"others": {"web": BY_HAND}}, "rename"),
    ):
        write(shop, **keys)
        said = await shop("deploy", code=1)
        assert words in said and "compose.yaml:" in said and not shop.count(Service), said


async def test_config_prints_included_and_merged_jobs_as_a_compose_file(shop):
    (shop.folder / "sub").mkdir()
    job = {"build": {"target": "a"}, "env_file": "own.env", "triggers": {"schedule": ["0 3 * * *"]}}
    (shop.folder / "sub/c.yaml").write_text(json.dumps({"jobs": {"report": job, "off": BY_HAND | {"profiles": ["x"]}}}))
    (shop.folder / "sub/own.env").write_text("TO=Müller 日本 🎉")
    (shop.folder / "compose.yaml").write_text("include: [sub/c.yaml]\njobs: {report: {user: ana}}")
    printed = await shop("config")
    [report] = yaml.safe_load(printed)["jobs"].values()
    assert "Müller 日本 🎉" in printed and report["build"]["context"].endswith("/sub") and report["user"] == "ana"
    assert "Müller" in await shop("config --format json")
    (shop.folder / "compose.yaml").write_text(printed)
    assert yaml.safe_load(await shop("config")) == yaml.safe_load(printed)


async def test_a_job_without_its_schedule_waits_until_a_service_needs_it(shop):
    await shop.deploy(1, declare_job())
    for version in (1, 2):
        job = {"image": f"report:{version}", "depends_on": {"web": {"condition": "service_started", "restart": True}}}
        assert "@manual" in await shop.deploy(version, {"report": UNSCHEDULED["report"] | job})
        assert not has_begun(shop) and read_labels(shop) == {"cron": "@manual"}
    await shop.deploy(3, UNSCHEDULED, depends_on={"report": {"condition": "service_completed_successfully"}})
    assert has_begun(shop) and not read_labels(shop)


async def test_the_advice_makes_a_job_without_its_schedule_run_again(shop):
    await shop.deploy(1, declare_job())
    assert "`swarm down report`" in await shop.deploy(1, UNSCHEDULED)
    await shop("down report --yes")
    await shop.deploy(1, UNSCHEDULED)
    assert not read_labels(shop)


async def test_the_modules_remove_a_schedule_once_and_run_nothing(shop, module):
    job = {"name": "shop_report", "image": "report", "mode": "replicated-job"}
    await module("swarm_service", **job, labels={"swarm.job.cron": "@daily"})
    assert [(await module("swarm_service", **job, labels={}))["changed"] for _ in range(2)] == [True, False]
    assert not has_begun(shop)


@pytest.mark.parametrize("form", ["yaml", "json"])
@pytest.mark.parametrize(("encoding", "text"), [("ascii", "Müller"), ("latin-1", "Müller"), ("utf-8", "ü\x85\x9b")])
def test_config_escapes_what_its_output_cannot_carry(tmp_path, monkeypatch, form, encoding, text):
    (tmp_path / "compose.yaml").write_text(json.dumps({"services": {"web": {"image": "web", "user": text}}}))
    monkeypatch.setattr("sys.stdout", out := io.TextIOWrapper(io.BytesIO(), encoding))
    assert main(["-f", str(tmp_path / "compose.yaml"), "config", "--format", form]) == 0
    assert yaml.safe_load(out.buffer.getvalue())["services"]["web"]["user"] == text


async def test_no_way_back_to_a_version_without_the_schedule_runs_the_job(shop):
    def count_runs():
        return shop.door.store.view().by_name(Service, "shop_report").job_status.job_iteration.index

    await shop.deploy(1, UNSCHEDULED)
    await shop.deploy(2, declare_job())
    shop.write(2, {"report": {"image": "report"}})
    assert "cannot become replicated" in await shop("deploy", code=1)
    await shop("rollback --yes")
    assert count_runs() == 0 and read_labels(shop) == {"cron": "@manual"}
    await shop.deploy(2, declare_job())
    job = shop.door.store.view().by_name(Service, "shop_report")
    await shop.door.store.update(
        lambda tx: update_service(tx, job.id, job.version.index, job.spec, random.Random(0), rollback="previous")
    )
    assert count_runs() == 0 and read_labels(shop) == {"cron": "@manual"}


async def test_a_stored_variable_chooses_no_file_of_a_job(shop):
    (shop.folder / "private.env").write_text("A=1")
    write(shop, env_file="${FILE:-usual.env}")
    await shop("env set FILE=private.env")
    assert "cannot choose a path" in await shop("deploy", code=1)
