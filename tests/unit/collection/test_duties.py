"""Each duty of an upgrade names what it concerns, and stays silent on a cluster that it does not concern."""

import json
import os
import time

import msgspec
import pytest
from ansible_collections.swarm.cluster.plugins.module_utils import cluster_duties, duties, host_duties
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.client import Client
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_client.api.errors import NoAnswer

from swarm_agent.manager.control import levels
from swarm_agent.model.levels import V0_10, LevelReport
from swarm_agent.model.objects import NodeStatus, Service, Task, TaskStatus
from swarm_agent.model.specs import ServiceSpec
from swarm_agent.model.states import TaskState
from swarm_agent.node.introspection import Introspection
from tests.unit.api.kit import make_node

from .test_history import shop  # noqa: F401
from .test_other_machines import team  # noqa: F401
from .test_shared_tags import stack  # noqa: F401

QUICK = {"wait": False, "resolve_image": "never"}
ROUTE = {"swarm.http.host": "shop.test", "swarm.http.port": "80"}
CHECKED = {**ROUTE, "swarm.update.check": "/health"}
POSTGRES = {"image": "postgres:17", "volumes": ["a:/var/lib/postgresql/data"]}
ONCE = {"image": "web:1", "restart": "no"}
PROJECTS = {
    "returning_databases": (["shop_db"], {"db": POSTGRES}, {"db": {"image": "redis:7"}}),
    "postgres_indexes": (["shop_db"], {"db": POSTGRES}, {"db": {**POSTGRES, "volumes": ["a:/backup"]}}),
    "long_stops": (
        ["shop_api"],
        {"api": {"image": "a", "stop_grace_period": "1m", "ports": ["81:80"]}},
        {"api": {"image": "a", "stop_grace_period": "1m"}, "front": {"image": "a", "ports": ["82:80"]}},
    ),
    "open_risky_ports": (
        ["5432 of shop_db"],
        {"db": {**POSTGRES, "ports": ["0.0.0.0:5432:5432"]}},
        {"db": {**POSTGRES, "ports": ["5432:5432"]}, "front": {"image": "a", "ports": ["82:80"]}},
    ),
    "empty_signing_keys": (
        ["SECRET_KEY of shop_api"],
        {"api": {"image": "a", "environment": {"SECRET_KEY": "", "NOTE": ""}}},
        {"api": {"image": "a", "environment": {"SECRET_KEY": "set", "NOTE": ""}}},
    ),
    "unowned_private_files": (
        ["key of shop_api"],
        {"api": {"image": "a", "secrets": [{"source": "key", "uid": "auto"}]}},
        {"api": {"image": "a", "user": "70", "secrets": [{"source": "key", "uid": "auto"}]}},
    ),
    "whole_releases": (["shop"], {"api": {"image": "a"}}, {}),
    "probed_routes": (
        ["shop_api"],
        {"api": {"image": "a", "labels": ROUTE}},
        {"api": {"image": "a", "labels": CHECKED}},
    ),
    "single_replicas": (
        ["shop_web"],
        {},
        {"web": {"image": "a", "deploy": {"replicas": 2}}, "db": POSTGRES, "once": ONCE},
    ),
    "smoke_tests": (
        ["shop_smoke"],
        {"smoke": {**ONCE, "depends_on": ["web"]}},
        {"db": POSTGRES, "migrate": {**ONCE, "depends_on": ["db"]}},
    ),
    "scheduled_jobs": (
        ["shop_mail"],
        {"mail": {**ONCE, "deploy": {"mode": "replicated-job", "labels": {"swarm.job.cron": "@daily"}}}},
        {"mail": {**ONCE, "deploy": {"mode": "replicated-job", "labels": {"swarm.job.cron": "@manual"}}}},
    ),
}
"""For a duty: its names, the further services of a project that it concerns, and those of one that it does not."""
BELOW = {**ROUTE, "swarm.http.path": "/app", "swarm.http.strip_path": "true", "swarm.http.routes.a.path": "/app/a"}
LOGIN = {"swarm.cluster.registry_login": "0:0"}
DECLARED = {
    "hub_logins": (["x"], "swarm_service", {"labels": LOGIN}, {"labels": LOGIN, "image": "registry.test/a"}),
    "kept_options": (["privileged of x"], "swarm_service", {"privileged": True}, {}),
    "routes_below_stripped": (
        ["route a of x"],
        "swarm_service",
        {"labels": BELOW},
        {"labels": BELOW | {"swarm.http.routes.a.strip_path": "false"}},
    ),
}
"""For a duty: its names, and a module's options with and without its cause."""


@pytest.fixture
def find(module):
    async def find_names(duty, since="0.7"):
        found = (await module("swarm_duty_info", since=since))["duties"]
        assert not [it for it in found if it["unknown"]]
        return [name for it in found if it["id"] == duty for name in it["names"]]

    return find_names


@pytest.fixture(autouse=True)
def images(monkeypatch):
    """The manager's images. The engine of these tests has no list of them."""
    listed, get = [], Client.get
    monkeypatch.setattr(
        Client, "get", lambda *call, **query: listed if call[1] == "/images/json" else get(*call, **query)
    )
    return listed


@pytest.mark.parametrize("duty", PROJECTS)
@pytest.mark.parametrize("is_concerned", [True, False])
async def test_a_duty_names_the_services_of_a_project(shop, find, duty, is_concerned):  # noqa: F811
    names, concerned, harmless = PROJECTS[duty]
    await shop.door.store.update(lambda tx: tx.create(make_node("id2", "second")))
    await shop.deploy(1, concerned if is_concerned else harmless)
    assert await find(duty) == (names if is_concerned else [])


@pytest.mark.parametrize("duty", DECLARED)
@pytest.mark.parametrize("is_concerned", [True, False])
async def test_a_duty_names_a_declared_service(upgraded, module, find, duty, is_concerned):
    names, name, concerned, harmless = DECLARED[duty]
    done = await module(name, **{"name": "x", "image": "a", **QUICK, **(concerned if is_concerned else harmless)})
    assert done["changed"], done
    assert await find(duty) == (names if is_concerned else [])


async def test_only_an_image_that_a_deployment_has_built_counts_as_built(shop, find, images):  # noqa: F811
    built, pulled = (f"sha256:{digit * 64}" for digit in "12")
    images += [{"Id": built, "RepoTags": ["swarm-build/shop:a1"]}, {"Id": pulled, "RepoTags": ["db:1"]}]
    await shop.deploy(1, {"api": {"image": f"shop-api@{built}"}, "db": {"image": f"db:1@{pulled}"}})
    assert await find("built_images") == ["shop_api"]


async def test_secrets_and_configs_of_earlier_modules_are_named(upgraded, module, find):
    for name in ("old_v1", "old_v2", "mine_v1"):
        await upgraded.call("POST", "/configs/create", {"Name": name, "Data": "eA=="})
    await upgraded.call(
        "POST", "/secrets/create", {"Name": "peer", "Data": "eA==", "Labels": {"ansible_key": "a" * 56}}
    )
    await module("swarm_config", name="new", data="x", versioned=True)
    await module("swarm_secret", name="own", data="x")
    assert (await find("unlabelled_versions"), await find("secrets_of_docker_secret")) == (["old_v1"], ["peer"])


async def test_a_removed_stack_is_named_by_its_variables(shop, find):  # noqa: F811
    await shop.deploy(1)
    await shop("preview set shop --domain preview.test")
    for name in ("shop", "shop-previews", "gone"):
        await shop(f"-p {name} env set A=b")
    assert await find("expiring_variables") == ["gone"]


async def test_an_untracked_override_file_is_named(shop, team, find):  # noqa: F811
    team.commit()
    team.enter("admin", files={"compose.override.yaml": "services: {web: {user: dev}}"})
    await shop("deploy -f compose.yaml")
    assert await find("untracked_overrides") == []
    await shop("deploy --allow local:compose.override.yaml")
    assert await find("untracked_overrides") == ["compose.override.yaml of shop"]


async def test_seeded_previews_are_named_until_somebody_decides(shop, find, monkeypatch):  # noqa: F811
    monkeypatch.setattr("swarm_agent.manager.previews.seeding.choose_backups", lambda *_: [])
    shop.write(1, restart="always")
    with monkeypatch.context() as before:
        before.setattr(levels, "current", lambda _view: V0_10)
        await shop("preview set shop --domain preview.test --seed shop")
        await shop("deploy --preview old --allow open:shop--old --allow untracked:key")
    await shop("deploy --preview new --allow untracked:key")
    assert (await find("seeded_setups"), await find("open_previews")) == (["shop"], ["shop--old"])
    await shop("preview set shop --login")
    assert await find("open_previews") == ["shop--old"]  # still not isolated


async def add_task(shop, name, **status):  # noqa: F811
    service = shop.door.store.view().by_name(Service, f"shop_{name}")
    task = Task(id=name, service_id=service.id, spec=service.spec.task_template, status=TaskStatus(**status))
    await shop.door.store.update(lambda tx: tx.create(task))


async def test_a_service_that_is_restarted_after_its_success_is_named(shop, find):  # noqa: F811
    await shop.deploy(1, {"worker": {"image": "a"}, "cron": {"image": "a", "restart": "always"}})
    for name in ("worker", "cron"):
        await add_task(shop, name, state=TaskState.COMPLETE)
    assert await find("repeated_services") == ["shop_cron"]


async def test_a_start_error_that_quotes_arguments_is_named(shop, find):  # noqa: F811
    await shop.deploy(1, {"api": {"image": "a"}})
    for name, command in (("api", "server --auth x"), ("web", "server …")):
        await add_task(shop, name, state=TaskState.FAILED, err=f'exec: "{command}": executable file not found')
    assert await find("quoted_commands") == ["shop_api"]


async def test_a_tag_with_two_digests_is_named(stack, find):  # noqa: F811
    await stack.split()
    assert await find("split_tags") == ["app:1 of shop"]


async def add_service(cluster, name, replicas=1, **container):
    """Store a project's service as an earlier release has deployed it."""
    spec = {"Name": name, "Labels": {"swarm.task.compose": "true"}, "Mode": {"Replicated": {"Replicas": replicas}}}
    spec["TaskTemplate"] = {"ContainerSpec": {"Image": "a", **container}}
    await cluster.store.update(lambda tx: tx.create(Service(id=name, spec=msgspec.convert(spec, ServiceSpec))))


async def test_an_env_file_is_named_only_inside_a_mounted_folder(upgraded, find):
    configs = [{"ConfigID": "a", "ConfigName": "env", "File": {"Name": "/www/.env", "UID": "0", "GID": "0"}}]
    await add_service(upgraded, "site", Configs=configs, Mounts=[{"Type": "tmpfs", "Target": "/www"}])
    await add_service(upgraded, "app", Configs=configs)
    assert await find("secrets_in_folders") == ["/www/.env of site"]


async def test_replicas_with_writable_copies_of_a_folder_are_named(upgraded, find):
    copy = {"Type": "content", "Source": "a", "Target": "/a"}
    await add_service(upgraded, "writers", 2, Mounts=[copy])
    await add_service(upgraded, "readers", 2, Mounts=[copy | {"ReadOnly": True}])
    assert await find("unshared_folders") == ["writers"]


async def test_services_from_before_the_default_for_volumes_are_named(upgraded, module, find):
    await module("swarm_cluster", managed_volumes=False)
    for name, source, mode in (("db", "a", "replicated"), ("app", "b", "replicated"), ("agent", "b", "global")):
        mounts = [{"type": "volume", "source": source, "target": "/d"}]
        await module("swarm_service", name=name, image="a", mode=mode, mounts=mounts, **QUICK)
    assert (await find("default_volumes"), await find("undecided_volumes")) == (["db"], ["app"])


@pytest.mark.parametrize(("own", "names"), [({}, ["shop_api"]), ({"swarm.http.allow": "none"}, [])])
async def test_a_route_below_a_guarded_one_is_named(shop, find, own, names):  # noqa: F811
    api = {"image": "a", "labels": ROUTE | {"swarm.http.path": "/api"} | own}
    shop.write(1, {"api": api}, labels=ROUTE | {"swarm.http.allow": "192.0.2.0/24"})
    await shop("deploy --allow open:shop_api:swarm.http.allow")
    assert await find("guard_gaps") == names


async def test_a_public_host_in_clear_text_is_named(upgraded, module, find):
    public = msgspec.structs.replace(make_node("id2", "second"), status=NodeStatus(state="ready", addr="93.184.216.34"))
    assert await find("clear_text_hosts") == []
    await upgraded.store.update(lambda tx: tx.create(public))
    assert await find("clear_text_hosts") == ["second"]
    await module("swarm_cluster", encryption=False, wait_timeout=0)
    assert await find("clear_text_hosts") == []


async def test_only_an_offsite_copy_in_a_bucket_is_named(upgraded, find, monkeypatch):
    lookup, status = Client.find, {"Repository": "sftp:backups.test:/a"}
    monkeypatch.setattr(Client, "find", lambda *call: status if call[1].endswith("/offsite") else lookup(*call))
    assert await find("offsite_buckets") == []
    status["Repository"] = "s3:https://s3.test/a"
    assert await find("offsite_buckets") == ["the off-site copy"]


async def test_only_the_releases_after_the_clusters_count(shop, module, monkeypatch):  # noqa: F811
    await shop.deploy(1, {"db": POSTGRES})
    for level, since, releases in [(8, "0.10", set()), (7, "0.9", {"0.10"}), (6, "0.8", {"0.9", "0.10"})]:
        monkeypatch.setattr(Introspection, "level", lambda _self, level=level: LevelReport(level, level))
        found = await module("swarm_duty_info")
        assert (found["since"], {it["release"] for it in found["duties"]}) == (since, releases)
    assert (await module("swarm_duty_info", since="v0.9.0"))["since"] == "0.9"
    for wrong in ("0.1", "1.0", "", "latest"):
        assert "is not a release" in (await module("swarm_duty_info", since=wrong))["msg"]


async def test_a_host_without_a_cluster_is_not_called_free_of_duties(module):
    assert (await module("swarm_duty_info", since="0.8"))["failed"]


class Engine:
    """The answers of an engine, by path."""

    def __init__(self, info=(), containers=(), details=()):
        self.answers = {"/info": dict(info), "/containers/json": list(containers), "/containers/c/json": dict(details)}

    def get(self, path, **_query):
        return self.answers[path]

    find = get


def container(labels, source="/data", name="/shop-db-1", image="db:1"):
    about = {"Id": "c", "Names": [name], "Image": image, "ImageID": f"id of {image}", "State": "running"}
    return about | {"Labels": labels, "Mounts": [{"Source": source, "RW": True}]}


def linked(*options):
    networks = {"back": {"Links": ["db:database"]}}
    return {"Name": "/tool", "HostConfig": {"DnsOptions": options}, "NetworkSettings": {"Networks": networks}}


TASK = container({"com.docker.swarm.task.id": "t", "com.docker.swarm.service.name": "shop_db"})
OF_COMPOSE = {"com.docker.compose.project": "shop"}
PLAIN_COPY = container({}, name="/copy", image="db:2")
POOLS = {"DefaultAddressPools": [{"Base": "10.9.0.0/16"}]}
LOGGED = "Jan 02 10:00:00 one python3[81]: ansible-swarm.cluster.{} Invoked with {} socket=/run/swarm-agent/docker.sock"


def log_with(options, **info):
    return Engine(info, [TASK], {"HostConfig": {"LogConfig": {"Type": "json-file", "Config": options}}})


HOSTS = {
    "unlimited_logs": (["shop_db"], {"engine": log_with({"tag": "a"})}, {"engine": log_with({"max-size": "1m"})}),
    "missing_build_tools": (["one"], {"tools": ["rsync", "git"]}, {"tools": ["tar", "gzip", "git", "buildx"]}),
    "address_pools": (
        ["one"],
        {"engine": Engine(POOLS | {"ServerVersion": "28.5.2"})},
        {"engine": Engine(POOLS | {"ServerVersion": "26.1.5"})},
    ),
    "logged_secrets": (
        ["swarm_service on one"],
        {"journal": LOGGED.format("swarm_service", "name=web env={'PASSWORD': 'x'} args=None")},
        {
            "journal": "\n".join([
                LOGGED.format("swarm_service", "name=web env=None args=[] state=absent"),
                LOGGED.format("swarm_engine", "options={'log-opts': {'max-size': '1m'}}"),
                LOGGED.format("swarm_node", "env={'a': 'b'}"),
            ])
        },
    ),
    "proxy_passwords": (
        ["one"],
        {"options": {"proxies": {"http-proxy": "http://me:secret@proxy.test:3128"}}},
        {"options": {"proxies": {"http-proxy": "http://proxy.test:3128"}}},
    ),
    "copies_of_tasks": (
        ["copy on one", "shop-db-1 on one"],
        {"engine": Engine(containers=[TASK, container(OF_COMPOSE, image="a"), PLAIN_COPY])},
        {"engine": Engine(containers=[TASK, container(OF_COMPOSE, "/other"), container({}, image="backup:1")])},
    ),
    "local_log_drivers": (
        ["shop_db"],
        {"engine": Engine({"LoggingDriver": "local"}, [TASK], {"HostConfig": {"LogConfig": {"Type": "local"}}})},
        {"engine": log_with({"max-size": "1m"}, LoggingDriver="local")},
    ),
    "links_with_ndots": (
        ["tool on one"],
        {"engine": Engine(containers=[container({})], details=linked("ndots:2"))},
        {"engine": Engine(containers=[container({})], details=linked("timeout:2"))},
    ),
}  # fmt: skip


@pytest.fixture
def check_host(tmp_path, monkeypatch):
    def check(engine=None, tools=None, options=(), journal="", begin=1, script='cat "$0.lines"; test -s "$0.lines"'):
        (tmp_path / "daemon.json").write_text(json.dumps(dict(options)))
        (tmp_path / "journalctl.lines").write_text(journal)
        (tmp_path / "journalctl").write_text(
            f"#!/bin/sh\ncase $* in *short-unix) exec echo {begin}.5 one;; esac\n{script}\n"
        )
        (tmp_path / "journalctl").chmod(0o755)
        monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
        host = host_duties.Host("one", engine or Engine(), str(tmp_path / "daemon.json"), tools, str(tmp_path))
        return host_duties.DUTIES.find_duties(host, ["0.9", "0.10", "0.11"])

    return check


@pytest.mark.parametrize("duty", HOSTS)
def test_a_duty_names_only_the_host_that_it_concerns(check_host, duty):
    names, concerned, harmless = HOSTS[duty]
    assert [(it["id"], it["names"]) for it in check_host(**concerned)] == [(duty, names)]
    assert check_host(**harmless) == []


def test_a_journal_that_begins_after_the_installation_proves_nothing(check_host):
    [duty] = check_host(begin=int(time.time()) + 60)
    assert duty["id"] == "logged_secrets" and "no longer has all lines" in duty["names"][0]


def test_a_duty_that_cannot_be_checked_is_named_with_the_reason(check_host):
    class Silent:
        def get(self, path, **_query):
            raise NoAnswer("no answer within 60 s", path)

    found = check_host(Silent(), script="echo 'Compiled without pattern matching support' >&2; exit 1")
    unknown = {it["id"]: it["unknown"] for it in found}
    assert "pattern matching" in unknown["logged_secrets"] and "60 s" in unknown["copies_of_tasks"]
    assert sum("not checked" in line for line in duties.describe_duties(found, "0.8")) == len(found) == 6


def test_each_duty_has_a_test_and_a_release():
    rules = [*cluster_duties.DUTIES.rules, *host_duties.DUTIES.rules]
    with open(__file__) as file:
        text = file.read()
    assert [it.find.__name__ for it in rules if f'"{it.find.__name__.removeprefix("find_")}"' not in text] == []
    assert {it.release for it in rules} <= set(duties.list_later_releases("0.3"))
