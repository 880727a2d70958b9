"""Whole rollouts in virtual time, against a cluster that follows a script."""

import struct
from types import SimpleNamespace

import pytest

from swarm_client.api.errors import ClientError
from swarm_client.deploy.changes import DeclareService, Plan
from swarm_client.deploy.desired import Options
from swarm_client.deploy.progress import FAILED, READY, WORKING, Status, Watch
from swarm_client.deploy.rollout import rolling
from swarm_client.deploy.state import State
from swarm_client.rules.values import SECOND

from .test_deploy import NODES

OLD, NEW = ({"ContainerSpec": {"Image": image, "StopGracePeriod": 600 * SECOND}} for image in ("old", "new"))
BAD = {"State": "failed", "Evidence": "/ answered 500"}
VOLUME = {"Type": "volume", "Source": "data", "Target": "/var/lib/mysql"}
GOOD = {"State": "passed", "Evidence": "no visitors; / answered 200"}


def make_task(name, state="running", desired="running", spec=NEW):
    status = {"State": state, "ContainerStatus": {"ContainerID": name}}
    place = {"Slot": 1, "NodeID": "n1", "Version": {"Index": 1}, "CreatedAt": ""}
    return {"ID": name, "Spec": spec, "DesiredState": desired, "Status": status, **place}


def make_scene(*tasks, update="", check=None, template=NEW, mode="Replicated"):
    spec = {"Mode": {mode: {}}, "TaskTemplate": template, "UpdateConfig": {"Monitor": 10 * SECOND}}
    return {"Spec": spec, "UpdateStatus": {"State": update}, "AnswerCheck": check, "Tasks": tasks}


def run_well(_age):
    return make_scene(make_task("new"))


class Stage:
    """Plays the clock and the client. A service's script gives its scene for the seconds since it was sent."""

    def __init__(self):
        self.now, self.scripts, self.sent, self.texts = 0.0, {}, {}, set()

    def monotonic(self):
        return self.now

    def sleep(self, _seconds):
        self.now += 0.5

    def get(self, path, filters=(), **_query):
        scenes = {name: self.scripts[name](self.now - sent) for name, sent in self.sent.items()}
        if path == "/services":
            return [{**it, "ID": name, "Spec": {**it["Spec"], "Name": f"s_{name}"}} for name, it in scenes.items()]
        if path == "/tasks":
            tasks = [{**task, "ServiceID": name} for name in filters["service"] for task in scenes[name]["Tasks"]]
            newest = [it for it in tasks if it["Spec"] == scenes[it["ServiceID"]]["Spec"]["TaskTemplate"]]
            return newest if "_up-to-date" in filters else tasks
        return NODES if path == "/nodes" else {}

    def call(self, _method, path, *_query, **_options):
        line = f"the log of {path.split('/')[2]}".encode()
        return struct.pack(">LL", 0, len(line)) + line

    def show(self, statuses):
        self.texts.update(status.text for status in statuses.values())

    def count_failovers(self):
        return 0

    def deploy(self, needs=(), timeout=60, smoke_tests=(), site=None, **scripts):
        self.scripts = scripts
        changes = [DeclareService(name, f"s_{name}", {}, None, {}, {}) for name in scripts]
        plan = Plan(changes, needs={name: {} for name in scripts} | dict(needs), smoke_tests=smoke_tests)
        applier = SimpleNamespace(
            apply_change=lambda change: self.sent.update({change.short: self.now}), adopt_volumes=dict
        )
        rollout = rolling.Rollout(self, State("s"), plan, applier, Options(timeout=timeout), site=site)
        rollout.run(self.show)
        return rollout


@pytest.fixture
def stage(monkeypatch):
    monkeypatch.setattr(rolling, "time", stage := Stage())
    return stage


def crash_late(age, life=5):
    """Each task dies after `life` seconds, and the next one starts 5 s later."""
    runs, phase = divmod(int(age) + 5, life + 5)
    ended = [make_task(f"t{number}", "failed", "shutdown") for number in range(runs)]
    state = "running" if phase >= 5 else "ready"
    return make_scene(*ended, make_task(f"t{runs}", state, state))


def test_a_worker_that_dies_after_five_seconds_fails_its_first_deployment(stage):
    with pytest.raises(ClientError, match=r"(?s)failed 3 times.*the log of t"):
        stage.deploy(worker=crash_late)


def test_the_watches_of_new_services_overlap_and_do_not_count_against_the_timeout(stage):
    stage.deploy({"b": {"a": "healthy"}, "c": {"b": "healthy"}}, timeout=3, a=run_well, b=run_well, c=run_well)
    assert stage.now == 10


def test_the_last_look_finds_a_service_that_has_failed_since_it_was_ready(stage):
    rollout = stage.deploy(worker=lambda age: run_well(age) if age < 20 else crash_late(age - 15))
    stage.now = 27
    with pytest.raises(ClientError, match="failed 3 times"):
        rollout.confirm_services(stage.show)


def stop_slowly(seconds):
    old, new = make_task("old", "running", "shutdown", OLD), make_task("new", "ready", "ready")
    waiting, done = make_scene(old, new, update="updating"), make_scene(make_task("new"), update="completed")
    return lambda age: waiting if age < seconds else done


def test_an_old_task_that_finishes_its_work_has_a_line_and_does_not_count_against_the_timeout(stage):
    stage.deploy(worker=stop_slowly(500))
    assert any("stop_grace_period" in text and "600 s" in text for text in stage.texts)


def test_an_old_task_that_never_stops_is_excused_only_for_its_grace_period(stage):
    with pytest.raises(ClientError, match=r"after 60 s.*old task"):
        stage.deploy(worker=stop_slowly(9999))
    assert stage.now == pytest.approx(60 + 300 + 600, abs=1)  # the timeout, open requests, the grace period


def test_bad_answers_fail_a_first_deployment_with_the_log_of_the_running_task(stage):
    with pytest.raises(ClientError, match=r"(?s)does not work: / answered 500.*the log of new"):
        stage.deploy(web=lambda _age: make_scene(make_task("new"), check=BAD))


def test_a_job_that_waits_for_a_badly_answering_service_does_not_delay_the_failure(stage):
    with pytest.raises(ClientError, match="does not work: / answered 500"):
        stage.deploy(
            {"report": {"web": READY}}, web=lambda _age: make_scene(make_task("new"), check=BAD), report=run_well
        )
    assert stage.now < 30 and "report" not in stage.sent


def test_bad_answers_may_end_when_another_service_has_started(stage):
    rollout = stage.deploy(
        {"setup": {"web": "healthy"}},
        web=lambda age: make_scene(make_task("new"), check=BAD if age < 45 else GOOD),
        setup=lambda age: run_well(age) if age > 30 else make_scene(),
    )
    assert rollout.statuses["web"].evidence == GOOD["Evidence"]


@pytest.mark.parametrize(
    ("container", "patience"),
    [({}, 20), ({"Mounts": [VOLUME]}, 100), ({"Mounts": [VOLUME], "Healthcheck": {"Test": ["CMD", "true"]}}, 20)],
)
def test_bad_answers_may_last_while_a_new_database_without_a_health_check_sets_itself_up(stage, container, patience):
    template = {"ContainerSpec": container}
    with pytest.raises(ClientError, match="does not work"):
        stage.deploy(
            timeout=300,
            web=lambda _age: make_scene(make_task("new"), check=BAD),
            db=lambda _age: make_scene(make_task("db", spec=template), template=template),
        )
    assert stage.now == pytest.approx(patience, abs=1)


def test_a_rollback_for_bad_answers_reports_the_evidence_the_new_log_and_the_schema(stage):
    ended = [make_task("old", "shutdown", "shutdown", OLD), make_task("new", "shutdown", "shutdown")]
    undone = make_scene(*ended, make_task("back", spec=OLD), update="rollback_completed", check=BAD, template=OLD)
    with pytest.raises(ClientError) as failure:
        stage.deploy(
            {"web": {"migrate": "completed"}},
            migrate=lambda _age: make_scene(make_task("job", "complete", "complete"), mode="ReplicatedJob"),
            web=lambda age: undone if age > 3 else make_scene(update="updating"),
        )
    for text in ("rolled back; / answered 500", "the log of new", "is not undone, so the old version of web"):
        assert text in str(failure.value)


def start_slowly(age):
    return run_well(age) if age > 20 else make_scene()


def test_the_replacement_of_a_task_that_crashed_after_its_watch_must_outlive_it(stage):
    with pytest.raises(ClientError, match="failed 3 times"):
        stage.deploy(worker=lambda age: crash_late(age, life=14), web=start_slowly)


def test_one_late_crash_and_a_doubtful_check_are_warnings(stage):
    rollout = stage.deploy(
        worker=lambda age: crash_late(min(age, 20), life=14),
        web=lambda age: start_slowly(age) | {"AnswerCheck": GOOD | {"Doubtful": True}},
        other=run_well,
    )
    assert rollout.list_doubts() == [
        "check that service s_worker works: a task failed after 14 s",
        f"check that service s_web works: {GOOD['Evidence']}",
    ]


def test_a_timeout_during_the_probes_quotes_the_new_task_and_says_that_the_update_goes_on(stage):
    tasks = make_task("old", "shutdown", "shutdown", OLD), make_task("new") | {"Standby": True}
    waiting = make_scene(*tasks, update="updating", check={"State": "checking", "Evidence": "/ answered 503"})
    with pytest.raises(ClientError, match=r"(?s)1 without traffic.*the log of new.*the update continues"):
        stage.deploy(web=lambda _age: waiting)


def fail_as_the_old_version(_age):
    return make_scene(make_task("new"), update="completed", check=BAD | {"Rechecks": True, "Excused": True})


def test_a_version_that_fails_as_the_old_one_did_is_deployed_with_a_warning(stage):
    assert stage.deploy(web=fail_as_the_old_version).list_doubts() == ["check that service s_web works: / answered 500"]


def test_the_old_version_is_no_excuse_after_a_migration_that_may_have_broken_it(stage):
    with pytest.raises(ClientError, match="does not work: / answered 500"):
        stage.deploy(
            {"web": {"migrate": "completed"}},
            migrate=lambda _age: make_scene(make_task("job", "complete", "complete"), mode="ReplicatedJob"),
            web=fail_as_the_old_version,
        )


@pytest.mark.parametrize(("passes_at", "ends_at"), [(1, 10), (25, 25)])
def test_the_site_check_overlaps_the_watch_and_must_pass(stage, passes_at, ends_at):
    site = SimpleNamespace(read_status=lambda: Status(READY if stage.now >= passes_at else WORKING, ""))
    stage.deploy(site=site, app=run_well)
    assert stage.now == ends_at


def test_a_site_that_fails_late_in_the_watch_quotes_the_changed_service(stage):
    site = SimpleNamespace(
        read_status=lambda: Status(READY if stage.now < 9 else FAILED, "/ answered 502"), is_down=True
    )
    with pytest.raises(ClientError, match=r"(?s)the site does not work: / answered 502.*the log of new"):
        stage.deploy(site=site, app=run_well)


def test_a_smoke_test_starts_after_the_watch_and_does_not_pass_by_running(stage):
    with pytest.raises(ClientError, match="smoke test"):
        stage.deploy({"smoke": {"web": READY}}, smoke_tests=["smoke"], web=run_well, smoke=run_well)
    assert stage.sent["smoke"] == 10


@pytest.mark.parametrize(
    ("condition", "was_running", "state"),
    [("on-failure", True, FAILED), ("on-failure", False, READY), ("none", True, READY)],
)
def test_a_worker_must_not_end_where_its_old_version_kept_running(condition, was_running, state):
    service = make_scene(template=NEW | {"RestartPolicy": {"Condition": condition}})
    watch = Watch(True, frozenset(), was_running=was_running)
    assert watch.compute_status(service, [make_task("new", "complete", "shutdown")], NODES, 0).state == state


def test_a_failed_update_shows_the_new_versions_error_although_the_old_version_fails_too():
    tasks = [make_task(name, "failed", spec=spec) for name, spec in (("new", NEW), ("old", OLD))]
    for index, task in enumerate(tasks):
        task |= {"Version": {"Index": index}, "Status": {"State": "failed", "Err": f"{task['ID']} error"}}
    client = SimpleNamespace(get=lambda path, **_: tasks if path == "/tasks" else [])
    service = {"ID": "web", "Spec": {"TaskTemplate": OLD}, "UpdateStatus": {"State": "rollback_paused"}}
    assert rolling.describe_failure(client, service, frozenset()) == ["task new: failed: new error"]
