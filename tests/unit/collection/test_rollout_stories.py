"""Whole releases in virtual time: the leader's loop against services that follow a script."""

import asyncio
import random
import struct
from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from swarm_agent.manager.control import levels, services
from swarm_agent.manager.control.cluster import complete_spec
from swarm_agent.manager.feeds import HostReports
from swarm_agent.manager.orchestrator.tasks import new_task
from swarm_agent.manager.releases import arrival, loop, quotes
from swarm_agent.manager.releases.look import LeaderParts
from swarm_agent.manager.releases.readiness import Readiness
from swarm_agent.manager.releases.sight import to_json
from swarm_agent.manager.routes.site_checks import SiteChecks
from swarm_agent.model.levels import CURRENT
from swarm_agent.model.objects import AnswerCheck, CheckState, Service, Task, TaskStatus, UpdateStatus
from swarm_agent.model.requests import InitRequest
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.specs import ServiceSpec, TaskSpec
from swarm_agent.model.stack.releases import Release, Submission
from swarm_agent.model.stack.site_checks import SitePhase, SiteResult
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import rfc3339
from swarm_client.api.errors import ClientError
from swarm_client.deploy.progress import FAILED, READY
from swarm_client.deploy.rollout.following import describe_failure
from swarm_client.rules.values import SECOND
from tests.memory_store import memory_store
from tests.sim import virtual_time
from tests.unit.api.kit import NODE_ID, first_objects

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
    config = {"Monitor": 10 * SECOND, "FailureAction": "rollback"} if mode == "Replicated" else None
    spec = {"Mode": {mode: {}}, "TaskTemplate": template, "UpdateConfig": config}
    return {"Spec": spec, "UpdateStatus": {"State": update}, "AnswerCheck": check, "Tasks": tasks}


def run_well(_age):
    return make_scene(make_task("new"))


def make_spec(short, spec):
    return {"Name": f"s_{short}", "Labels": {STACK: "s"}, **spec}


class Stage:
    """Plays the orchestrator and the hosts. A service's script gives its scene for the seconds since it was sent.

    `site` returns the state of the site check."""

    def __init__(self):
        self.now, self.sent, self.texts, self.site = 0.0, {}, set(), None
        self.store = memory_store(clock=lambda: rfc3339(virtual_time.clock()))
        self._rng, self._scenes = random.Random(1), {}

    def get(self, path, filters=(), **_query):
        if path == "/tasks":
            return [to_json(it) for it in self.store.view().all(Task) if it.service_id in filters["service"]]
        return NODES if path == "/nodes" else {}

    def call(self, _method, path, *_query, **_options):
        line = f"the log of {path.split('/')[2].partition('.')[2]}".encode()
        return struct.pack(">LL", 0, len(line)) + line

    def deploy(self, needs=(), timeout=60, smoke_tests=(), old=(), **scripts):
        """Return the release once it has succeeded. `old` are the services that exist before. Raises ClientError."""
        steps = [
            {"Action": "declare", "Kind": "service", "Name": f"s_{short}", "Service": make_spec(short, play(0)["Spec"])}
            | {"Rank": rank, "Needs": dict(needs).get(short, {}), "MustEnd": short in smoke_tests}
            for rank, (short, play) in enumerate(scripts.items())
        ]
        existing = [make_spec(short, make_scene(template=OLD)["Spec"]) for short in old]
        if self.site:
            existing.append(
                make_spec("proxy", {"Labels": {STACK: "s", "swarm.http.host": "a.test"}, "TaskTemplate": OLD})
            )
        fields = {"Entry": {}, "Terms": {"Timeout": timeout, "MayUndo": False}, "Steps": steps, "Total": len(steps)}
        submission = msgspec.convert({"ID": "r", "Stack": "s", **fields}, Submission)
        release = virtual_time.run(self._play(submission, existing, scripts))
        if release.result != "succeeded":
            raise ClientError("\n".join(describe_failure(to_json(release.to_report()), {})))
        return release

    async def _play(self, submission, existing, scripts):
        await self.store.update(lambda tx: self._create_cluster(tx, existing))
        submission = replace(
            submission, seen_services={it.id: it.version.index for it in self.store.view().all(Service)}
        )
        await arrival.receive(self.store, submission, None)
        await arrival.open_release(self.store, submission, self._rng)
        around = LeaderParts(self._rng, HostReports(), 7946, lambda _node: True)
        releases = loop.ReleaseLoop(self.store, around, clock=virtual_time.clock, api_socket="")
        await releases.start()
        while not (release := self.store.view().get(Release, "r")).result:
            self.texts.update(it.text for it in release.progress)
            await asyncio.sleep(0.25)
            self.now += 0.25
            for short, script in scripts.items():
                await self._play_service(short, script)
        await releases.stop()
        return release

    def _create_cluster(self, tx, existing):
        for obj in first_objects(complete_spec(InitRequest().spec)):
            tx.create(obj)
        levels.raise_to(tx, CURRENT)
        for spec in existing:
            services.create_service(tx, msgspec.convert(spec, ServiceSpec), self._rng)

    async def _play_service(self, short, script):
        service = self.store.view().by_name(Service, f"s_{short}")
        if service is not None and service.spec.task_template.container.image != "old":
            scene = script(self.now - self.sent.setdefault(short, self.now))
            if scene != self._scenes.get(short):
                self._scenes[short] = scene
                await self.store.update(lambda tx: show_scene(tx, short, scene))


def show_scene(tx, short, scene):
    """Give a service the states and the tasks of a scene."""
    service, state = tx.by_name(Service, f"s_{short}"), scene["UpdateStatus"]["State"]
    check = scene["AnswerCheck"] and msgspec.convert(scene["AnswerCheck"] | {"StartedAt": tx.now}, AnswerCheck)
    tx.update(replace(service, update_status=UpdateStatus(state=state) if state else None, answer_check=check))
    for task in tx.find(Task, service_id=service.id):
        tx.delete(Task, task.id)
    for shown in scene["Tasks"]:
        task = new_task(service, f"{short}.{shown['ID']}", tx.now)
        task = replace(task, slot=1, node_id=NODE_ID, standby=shown.get("Standby", False))
        if shown["Spec"] == OLD:
            task = replace(task, spec=msgspec.convert(OLD, TaskSpec), spec_version=None)
        status = msgspec.convert(shown["Status"] | {"Timestamp": tx.now}, TaskStatus)
        tx.create(replace(task, status=status, desired_state=TaskState(shown["DesiredState"])))


@pytest.fixture
def stage(monkeypatch):
    stage, usual = Stage(), SiteChecks.ask

    async def ask_stage(inquiry, _client):
        return inquiry(stage)

    async def ask_site(checks, entry_id, question):
        if question.phase is SitePhase.BEFORE:
            return await usual(checks, entry_id, question)
        state = stage.site()
        return SiteResult(state=state, evidence=f"/ answered {502 if state is CheckState.FAILED else 200}")

    monkeypatch.setattr(loop, "ask_in_thread", ask_stage)
    monkeypatch.setattr(SiteChecks, "ask", ask_site)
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
    assert stage.now == pytest.approx(11, abs=1)


def test_a_service_that_fails_after_it_was_ready_fails_the_release(stage):
    with pytest.raises(ClientError, match="s_worker: its task failed 3 times"):
        stage.deploy(
            worker=lambda age: run_well(age) if age < 20 else crash_late(age - 15),
            web=lambda age: run_well(age) if age > 40 else make_scene(),
        )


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
    release = stage.deploy(
        {"setup": {"web": "healthy"}},
        web=lambda age: make_scene(make_task("new"), check=BAD if age < 45 else GOOD),
        setup=lambda age: run_well(age) if age > 30 else make_scene(),
    )
    assert release.progress[0].evidence == GOOD["Evidence"]


@pytest.mark.parametrize(
    ("container", "patience"),
    [({}, 20), ({"Mounts": [VOLUME]}, 100), ({"Mounts": [VOLUME], "Healthcheck": {"Test": ["CMD", "true"]}}, 20)],
)
def test_bad_answers_may_last_while_a_new_database_without_a_health_check_sets_itself_up(stage, container, patience):
    template = {"ContainerSpec": {"Image": "db", **container}}
    with pytest.raises(ClientError, match="does not work"):
        stage.deploy(
            timeout=300,
            web=lambda _age: make_scene(make_task("new"), check=BAD),
            db=lambda _age: make_scene(make_task("db", spec=template), template=template),
        )
    assert stage.now == pytest.approx(patience, abs=1)


def test_a_rollback_for_bad_answers_reports_the_evidence_the_new_log_and_the_schema(stage):
    ended = [make_task("old", "shutdown", "shutdown", OLD), make_task("new", "shutdown", "shutdown")]
    paused = make_scene(*ended, update="paused", check=BAD)
    with pytest.raises(ClientError) as failure:
        stage.deploy(
            {"web": {"migrate": "completed"}},
            migrate=lambda _age: make_scene(make_task("job", "complete", "complete"), mode="ReplicatedJob"),
            web=lambda age: paused if age > 3 else make_scene(update="updating"),
            old=["web"],
        )
    for text in ("rolled back; / answered 500", "the log of new", "is not undone, so the old version of web"):
        assert text in str(failure.value)


def start_slowly(age):
    return run_well(age) if age > 20 else make_scene()


def test_the_replacement_of_a_task_that_crashed_after_its_watch_must_outlive_it(stage):
    with pytest.raises(ClientError, match="failed 3 times"):
        stage.deploy(worker=lambda age: crash_late(age, life=14), web=start_slowly)


def test_one_late_crash_and_a_doubtful_check_are_warnings(stage):
    release = stage.deploy(
        worker=lambda age: crash_late(min(age, 20), life=14),
        web=lambda age: start_slowly(age) | {"AnswerCheck": GOOD | {"Doubtful": True}},
        other=run_well,
    )
    assert release.warnings == [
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
    assert stage.deploy(web=fail_as_the_old_version).warnings == ["check that service s_web works: / answered 500"]


def test_the_old_version_is_no_excuse_after_a_migration_that_may_have_broken_it(stage):
    with pytest.raises(ClientError, match="does not work: / answered 500"):
        stage.deploy(
            {"web": {"migrate": "completed"}},
            migrate=lambda _age: make_scene(make_task("job", "complete", "complete"), mode="ReplicatedJob"),
            web=fail_as_the_old_version,
        )


@pytest.mark.parametrize(("passes_at", "ends_at"), [(1, 10), (25, 25)])
def test_the_site_check_overlaps_the_watch_and_must_pass(stage, passes_at, ends_at):
    stage.site = lambda: CheckState.PASSED if stage.now >= passes_at else CheckState.CHECKING
    stage.deploy(app=run_well)
    assert stage.now == pytest.approx(ends_at + 0.5, abs=0.5)


def test_a_site_that_fails_late_in_the_watch_quotes_the_changed_service(stage):
    stage.site = lambda: CheckState.PASSED if stage.now < 9 else CheckState.FAILED
    with pytest.raises(ClientError, match=r"(?s)the site does not work: / answered 502.*the log of new"):
        stage.deploy(app=run_well)


def test_a_smoke_test_starts_after_the_watch_and_does_not_pass_by_running(stage):
    with pytest.raises(ClientError, match="smoke test"):
        stage.deploy({"smoke": {"web": READY}}, smoke_tests=["smoke"], web=run_well, smoke=run_well)
    assert stage.sent["smoke"] == pytest.approx(10.5, abs=0.5)


@pytest.mark.parametrize(
    ("condition", "was_running", "state"),
    [("on-failure", True, FAILED), ("on-failure", False, READY), ("none", True, READY)],
)
def test_a_worker_must_not_end_where_its_old_version_kept_running(condition, was_running, state):
    service = make_scene(template=NEW | {"RestartPolicy": {"Condition": condition}})
    watch = Readiness(True, frozenset(), was_running=was_running)
    assert watch.compute_status(service, [make_task("new", "complete", "shutdown")], NODES, 0).state == state


def test_a_failed_update_shows_the_new_versions_error_although_the_old_version_fails_too():
    tasks = [make_task(name, "failed", spec=spec) for name, spec in (("new", NEW), ("old", OLD))]
    for index, task in enumerate(tasks):
        task |= {"Version": {"Index": index}, "Status": {"State": "failed", "Err": f"{task['ID']} error"}}
    client = SimpleNamespace(get=lambda path, **_: tasks if path == "/tasks" else [])
    service = {"ID": "web", "Spec": {"TaskTemplate": OLD}, "UpdateStatus": {"State": "rollback_paused"}}
    assert quotes.describe_failure(client, service, frozenset()) == ["task new: failed: new error"]
