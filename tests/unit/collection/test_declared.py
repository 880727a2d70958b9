"""Declared means declared: a deleted line goes or is named, and a new secret reaches its services in one run."""

import asyncio
import base64
import hashlib
import random
import time
from types import SimpleNamespace

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.client import Client
from ansible_collections.swarm.cluster.plugins.plugin_utils import community_docker
from msgspec.structs import replace

from swarm_agent.manager.orchestrator.loop import Orchestrator
from swarm_agent.manager.orchestrator.tasks import new_task
from swarm_agent.model.objects import Secret, Service, Task, TaskState, TaskStatus, UpdateStatus
from swarm_client.api.errors import ClientError
from swarm_client.resources.patch import differences
from swarm_client.resources.registry_logins import LoginOptions
from swarm_client.resources.service import Services
from swarm_client.resources.service_table import OPTIONS
from swarm_client.resources.stack import NAMESPACE
from tests.unit.api.kit import NODE_ID

from .test_job_verbs import end_task
from .test_service_module import FULL
from .test_stack_files import service, stack  # noqa: F401

WEB = {"name": "web", "image": "web:1", "resolve_image": "never", "wait": False}
BLOB = {"name": "key", "data": "one"}
JOB = {**WEB, "mode": "replicated-job", "restart_config": {"condition": "none"}, "wait": True, "wait_timeout": 30}
DELETED = [
    ("swarm_service", WEB, {"publish": [{"target_port": 80}]}),
    ("swarm_service", WEB, {"limits": {"memory": "64M"}}),
    ("swarm_service", {**JOB, "wait": False}, {"labels": {"a": "b"}}),
    ("swarm_network", {"name": "back", "recreate": True}, {"attachable": True}),
    ("swarm_secret", BLOB, {"labels": {"a": "b"}}),
    ("swarm_config", BLOB, {"template": True}),
]


def is_quiet(result):
    return not (result["changed"] or result.get("warnings"))


@pytest.mark.parametrize(("name", "rest", "line"), DELETED)
async def test_a_deleted_line_is_named_or_undone(swarm, module, name, rest, line):
    await module(name, **rest, **line)
    assert is_quiet(await module(name, **rest, **line))
    kept = await module(name, **rest)
    assert not kept["changed"] and next(iter(line)) in str(kept["warnings"])
    assert is_quiet(await module(name, **rest, exact=False))
    for check in (True, False):
        assert (await module(name, **rest, exact=True, check=check))["changed"]
    for exact in (True, None):
        assert is_quiet(await module(name, **rest, exact=exact))


async def test_an_exact_service_equals_a_new_one_but_keeps_its_scale(swarm, module):
    await module("swarm_service", **FULL)
    assert is_quiet(await module("swarm_service", **FULL, exact=True))
    reset = (await module("swarm_service", **WEB, exact=True))["service"]["Spec"]
    new = (await module("swarm_service", **{**WEB, "name": "new"}))["service"]["Spec"]
    assert differences(OPTIONS, reset, new) == ({}, {})
    assert reset["Mode"] == {"Replicated": {"Replicas": 2}}


async def test_exact_strips_no_service_that_the_task_only_adjusts(swarm, module):
    await module("swarm_service", **WEB, user="www", labels={NAMESPACE: "shop"})
    assert "stack shop" in (await module("swarm_service", **WEB, exact=True))["msg"]
    assert "image" in (await module("swarm_service", name="web", exact=True))["msg"]
    for state in ("scaled", "restarted"):
        result = await module("swarm_service", name="web", state=state, replicas=3, exact=True, wait=False)
        assert result["changed"] and not result.get("warnings")
    assert service(swarm, "web").spec.task_template.container.user == "www"


async def test_the_clusters_default_label_is_not_left_over(upgraded, module):
    _status, cluster = await upgraded.call("GET", "/swarm")
    spec = {**cluster["Spec"], "Labels": {"swarm.volumes": "managed"}}
    await upgraded.call("POST", f"/swarm/update?version={cluster['Version']['Index']}", spec)
    database = {**WEB, "mounts": [{"source": "data", "target": "/data"}]}
    assert (await module("swarm_service", **database))["service"]["Spec"]["Labels"] == spec["Labels"]
    for exact in (True, None):
        assert is_quiet(await module("swarm_service", **database, exact=exact))


def find_mounted(door, name, kind="secret"):
    [reference] = getattr(service(door, name).spec.task_template.container, f"{kind}s")
    return getattr(reference, f"{kind}_name"), reference.file.name.rpartition("/")[2]


@pytest.mark.parametrize("kind", ["secret", "config"])
@pytest.mark.parametrize("names", [("key_v1", "key_v2", "key"), ("key", "key_v1")])
async def test_the_plain_name_means_what_was_declared_last(upgraded, module, stack, kind, names):  # noqa: F811
    for number, name in enumerate(names):
        await module(f"swarm_{kind}", name="key", data=f"value {number}", versioned=name != "key")
        await module("swarm_service", **WEB, **{f"{kind}s": [{"name": "key"}]})
        await stack({"web": {"image": "web:1", f"{kind}s": ["key"]}}, {f"{kind}s": {"key": {"external": True}}})
        assert find_mounted(upgraded, "web", kind) == find_mounted(upgraded, "shop_web", kind) == (name, "key")


async def test_a_label_follows_the_versions_too(upgraded, module):
    labels = {"swarm.http.host": "a.test", "swarm.http.port": "80", "swarm.http.error_page": "page"}
    for number in (1, 2):
        await module("swarm_config", name="page", data=f"<p>{number}</p>", versioned=True)
        result = await module("swarm_service", **WEB, labels=labels)
        assert result["service"]["Spec"]["Labels"]["swarm.http.error_page"] == f"page_v{number}"
    predicted = await module("swarm_config", name="page", data="<p>3</p>", versioned=True, check=True)
    assert "web" in str(predicted["warnings"])


@pytest.mark.parametrize("other", [{"name": "key_v2"}, {"name": "key", "versioned": True, "labels": {NAMESPACE: "a"}}])
async def test_a_namesake_does_not_replace_a_secret(swarm, module, other):
    await module("swarm_secret", **BLOB)
    assert (await module("swarm_secret", **other, data="two"))["changed"]
    await module("swarm_service", **WEB, secrets=[{"name": "key"}])
    assert find_mounted(swarm, "web") == ("key", "key")


@pytest.mark.parametrize(
    ("old", "new", "version"), [("key", "key", {}), ("key_v1", "key_v2", {"ansible_version": "1"})]
)
async def test_a_secret_of_docker_secret_rotates(swarm, module, old, new, version):
    labels = {"ansible_key": hashlib.sha224(b"one").hexdigest(), **version}
    await swarm.call("POST", "/secrets/create", {"Name": old, "Data": "b25l", "Labels": labels})
    secret = {**BLOB, "versioned": bool(version)}
    assert is_quiet(await module("swarm_secret", **secret, labels={}))
    relabelled = await module("swarm_secret", **secret, labels={"a": "b"})
    assert relabelled["changed"] and labels["ansible_key"] not in str(relabelled)
    await module("swarm_secret", **{**secret, "data": "two"})
    assert base64.b64decode(swarm.store.view().by_name(Secret, new).spec.data) == b"two"


@pytest.fixture
async def orchestrated(upgraded):
    orchestrator = Orchestrator(upgraded.store, clock=time.time_ns, rng=random.Random(0))
    await orchestrator.start()
    yield SimpleNamespace(door=upgraded)
    await orchestrator.stop()


@pytest.mark.parametrize(("policy", "attempts"), [({"condition": "none"}, 1), ({"max_attempts": 1, "delay": "0s"}, 2)])
async def test_a_failed_job_fails_the_task_and_the_next_run_repeats_it(orchestrated, module, policy, attempts):
    job = {**JOB, "restart_config": policy}

    async def run(*codes):
        running = asyncio.create_task(module("swarm_service", **job))
        for code in codes:
            await end_task(orchestrated, "web", code)
        return await running

    message = (await run(*[3] * attempts))["msg"]
    assert "non-zero exit (3)" in message and "not converged" not in message
    assert (await module("swarm_service", **job, check=True))["changed"]
    assert (await run(*[3] * (attempts - 1), 0))["running"] == 1
    assert is_quiet(await run())


async def test_a_scheduled_job_is_neither_awaited_nor_repeated(orchestrated, module):
    job = {**JOB, "labels": {"swarm.job.cron": "30 2 29 2 *"}, "wait_timeout": 1}
    assert not (await module("swarm_service", **job)).get("failed")
    await module("swarm_service", name="web", state="executed", wait=False)
    await end_task(orchestrated, "web", 3)
    assert is_quiet(await module("swarm_service", **job))


@pytest.mark.parametrize(("resolve", "count"), [("never", 0), ("no", 0), ("changed", 1), ("always", 2), (True, 2)])
async def test_resolve_image_decides_how_often_the_registry_is_asked(swarm, module, monkeypatch, resolve, count):
    paths, get = [], Client.get
    monkeypatch.setattr(Client, "get", lambda self, path, **query: paths.append(path) or get(self, path, **query))
    for _run in range(2):
        result = await module("swarm_service", **community_docker.service({**WEB, "resolve_image": resolve}, None))
        assert not result.get("failed")
    assert sum(path.startswith("/distribution/") for path in paths) == count


@pytest.mark.parametrize("kind", ["secret", "config"])
async def test_only_a_modules_own_versions_are_removed(swarm, module, kind):
    await swarm.call("POST", f"/{kind}s/create", {"Name": "key_v1", "Data": "eA=="})
    await module(f"swarm_{kind}", name="key_v2", data="two", labels={NAMESPACE: "shop"})
    for options, action in (({"versions_to_keep": 0}, "created"), ({"state": "absent"}, "removed")):
        result = await module(f"swarm_{kind}", **BLOB, versioned=True, **options)
        assert result["actions"] == [f"{action} {kind} key_v3"] and "key_v1, key_v2" in str(result["warnings"])


async def test_a_switch_of_versioned_takes_effect_or_says_why_not(swarm, module):
    await module("swarm_secret", **BLOB, versioned=True)
    await module("swarm_secret", name="key", data="two")
    assert (await module("swarm_secret", **BLOB, versioned=True))["secret_name"] == "key_v2"
    assert is_quiet(await module("swarm_secret", **BLOB, versioned=True))
    assert "key_v2" in (await module("swarm_secret", name="key", data="two"))["msg"]
    assert "key_v2" in str((await module("swarm_secret", name="key", state="absent"))["warnings"])


async def test_a_stack_names_the_lone_service_that_it_replaces(upgraded, module, stack):  # noqa: F811
    await module("swarm_service", **{**WEB, "name": "shop_web"})
    for is_named in (True, False):
        assert ("outside of any stack" in str(await stack({"web": {"image": "web:1"}}))) == is_named


async def add_task(door, state, when=None):
    def add(tx):
        status = TaskStatus(when or tx.now, state, err="crashed" if state == TaskState.FAILED else "")
        tx.create(
            replace(
                new_task(tx.by_name(Service, "web"), f"task{len(tx.all(Task))}", tx.now), node_id=NODE_ID, status=status
            )
        )

    await door.store.update(add)


async def test_a_retry_does_not_pass_between_two_crashes(swarm, module):
    await module("swarm_service", **WEB, update_config={"monitor": "1h"})
    await add_task(swarm, TaskState.RUNNING)
    await add_task(swarm, TaskState.FAILED, "2020-01-01T00:00:00Z")
    assert not (await module("swarm_service", name="web", wait_timeout=0)).get("failed")
    await add_task(swarm, TaskState.FAILED)
    assert "crashed" in (await module("swarm_service", name="web", wait_timeout=0))["msg"]


async def test_a_rollback_shows_the_errors_of_the_other_spec(swarm, module):
    await module("swarm_service", **WEB, user="wrong")
    await add_task(swarm, TaskState.FAILED)
    await module("swarm_service", **WEB, user="right")
    status = UpdateStatus("rollback_completed")
    await swarm.store.update(lambda tx: tx.update(replace(tx.by_name(Service, "web"), update_status=status)))
    services = Services(Client(str(swarm.path)), False, LoginOptions(), [])
    with pytest.raises(ClientError, match="crashed"):  # as for the update that was rolled back
        await asyncio.to_thread(services.wait, "web", True, 5)


async def test_a_task_that_reaches_nothing_says_so(swarm, module):
    await module("swarm_service", **WEB, mode="global", placement={"constraints": ["node.labels.typo==x"]})
    assert "no node" in str((await module("swarm_service", name="web"))["warnings"])
    assert "name is empty" in (await module("swarm_service", name="", state="absent"))["msg"]
