"""Registry credentials in the modules: where they come from, where they go, and that no output shows them."""

import base64
import json
import os
import re

import pytest

from swarm_agent.model.objects import Service
from swarm_client.api import client
from swarm_client.deploy.image.images import BuiltImages
from swarm_client.resources import registry_logins
from swarm_client.resources.registry_logins import Login, LoginOptions, Logins, encode_login, parse_registry
from swarm_client.transport.connection import Connection
from tests.unit.collection.test_history import shop  # noqa: F401

# ruff: noqa: F811

IMAGE = "registry.test:5000/app:1"
LOGIN = {"registry": "registry.test:5000", "username": "deploy", "password": "correct:horse"}
AMD, ARM = ({"OS": "linux", "Architecture": machine} for machine in ("amd64", "arm64"))


def decoded(header):
    return json.loads(base64.urlsafe_b64decode(header))


@pytest.fixture(autouse=True)
def docker_folder(tmp_path, monkeypatch):
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    return tmp_path


@pytest.fixture
def registry(monkeypatch):
    """Answers /distribution from this dict, by image, for LOGIN's user. All other requests reach the agent."""
    answers, exchange = {}, client.Client.exchange

    def answer(self, method, target, payload, headers):
        if not target.startswith("/distribution/"):
            return exchange(self, method, target, payload, headers)
        if "X-Registry-Auth" not in headers or decoded(headers["X-Registry-Auth"])["username"] != "deploy":
            return 401, b'{"message": "unauthorized"}'
        found = answers.get(target[len("/distribution/") : -len("/json")].replace("%3A", ":").replace("%40", "@"))
        return (200, json.dumps(found).encode()) if found else (429, b'{"message": "too many requests"}')

    monkeypatch.setattr(client.Client, "exchange", answer)
    monkeypatch.setattr(
        Connection,
        "exchange",
        lambda self, *request: answer(client.Client(self.path.removeprefix("unix://")), *request),
    )
    return answers


def build(digit, *machines, **more):
    platforms = [{"os": "unknown" if name == "unknown" else "linux", "architecture": name} for name in machines]
    return {"Descriptor": {"digest": "sha256:" + digit * 64}, "Platforms": platforms, **more}


def stored_login(door):
    [service] = door.node.manager().store.view().all(Service)
    return decoded(service.registry_auth) if service.registry_auth else None


@pytest.mark.parametrize(
    ("image", "host"),
    [
        ("nginx", "docker.io"),
        ("me/app:1.2", "docker.io"),
        ("index.docker.io/me/app", "docker.io"),
        ("localhost/app", "localhost"),
        ("ghcr.io/me/app@sha256:1", "ghcr.io"),
        ("host:5000/app", "host:5000"),
    ],
)
def test_the_registry_of_an_image(image, host):
    assert parse_registry(image) == host


async def test_credentials_reach_the_service_and_no_output(swarm, module, registry):
    registry[IMAGE] = build("a", "amd64", "arm64", "unknown")
    given = {"name": "web", "image": IMAGE, "labels": {"a": "1"}, "wait": False}
    told = await module("swarm_service", **given, registry_auth=[LOGIN])
    assert stored_login(swarm)["password"] == "correct:horse"
    assert told["service"]["Spec"]["TaskTemplate"]["Placement"]["Platforms"] == [AMD, ARM]
    assert "horse" not in json.dumps(told) and encode_login(Login(**LOGIN)) not in json.dumps(told)
    assert not (await module("swarm_service", **given, registry_auth=[LOGIN]))["changed"]
    assert not (await module("swarm_service", **given))["changed"]

    told = await module("swarm_service", **given, registry_auth=[{**LOGIN, "password": "battery"}])
    assert told["actions"] == ["changed registry_auth of web"] and stored_login(swarm)["password"] == "battery"


async def test_another_registry_gets_no_credentials(swarm, module, registry):
    told = await module("swarm_service", name="web", image="other.test/app", registry_auth=[LOGIN], wait=False)
    assert stored_login(swarm) is None
    assert re.search(r"No credentials .*other\.test", str(told["warnings"]))


async def test_a_failed_or_stand_in_resolution_is_a_warning(swarm, module, registry):
    given = {"name": "web", "image": IMAGE, "registry_auth": [LOGIN], "resolve_image": "always", "wait": False}
    registry[IMAGE] = build("a", "amd64", Warnings=["using the copy on host1"])
    assert "using the copy on host1" in str((await module("swarm_service", **given))["warnings"])
    registry.clear()
    told = await module("swarm_service", **given)
    warnings = str(told["warnings"])
    assert not told["changed"] and "too many requests" in warnings and "keeps" in warnings


@pytest.mark.parametrize(("chosen", "after"), [(None, [ARM]), (["linux/amd64"], [AMD])])
async def test_platforms_follow_the_image_unless_the_user_chose_them(swarm, module, registry, chosen, after):
    given = {"name": "web", "registry_auth": [LOGIN], "resolve_image": "always", "wait": False}
    registry[IMAGE] = registry[f"{IMAGE}@sha256:{'a' * 64}"] = build("a", "amd64", "arm64")
    await module("swarm_service", **given, image=IMAGE, placement={"platforms": chosen})
    registry[IMAGE] = build("b", "arm64")
    told = await module("swarm_service", **given)
    assert told["service"]["Spec"]["TaskTemplate"]["Placement"]["Platforms"] == after


async def test_an_import_sends_credentials_and_names_unknown_secrets(swarm, module, registry):
    spec = {"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": IMAGE}}}
    export = {"services": [spec], "secrets": [{"Name": "db_password", "Labels": {}}]}
    told = await module("swarm_import", export=export, registry_auth=[LOGIN], secrets={"db_pasword": "zzz"})
    assert stored_login(swarm)["username"] == "deploy"
    skipped = told["skipped"][0]
    assert "secret db_pasword" in skipped and "db_password" in skipped


def test_the_login_comes_from_options_then_this_machine_then_the_controller(docker_folder):
    auth = base64.b64encode(b"local:a:b").decode()
    auths = {"https://index.docker.io/v1/": {"auth": auth}, "https://one.test": {"auth": auth}}
    (docker_folder / "config.json").write_text(json.dumps({"auths": auths}))
    far = [encode_login(Login(name, "far", LOGIN["password"])) for name in ("docker.io", "two.test")]
    params = {"registry_auth": [{**LOGIN, "registry": "one.test"}], "controller_logins": far}
    logins = Logins(LoginOptions.from_params({**params, "with_registry_auth": True}), [])
    users = [decoded(logins.find_header(image))["username"] for image in ("one.test/a", "nginx", "two.test/a")]
    assert users == ["deploy", "local", "far"] and decoded(logins.find_header("nginx"))["password"] == "a:b"
    assert Logins(LoginOptions.from_params(params), []).find_header("nginx") == ""


def test_credential_helpers(docker_folder, monkeypatch):
    helper = docker_folder / "docker-credential-test"
    helper.write_text("""#!/bin/sh
case $(cat) in
  one.test) echo '{"Username": "u", "Secret": "p"}';;
  token.test) echo '{"Username": "<token>", "Secret": "t"}';;
  *) echo 'credentials not found in native keychain'; exit 1;;
esac""")
    helper.chmod(0o755)
    monkeypatch.setenv("PATH", f"{docker_folder}:{os.environ['PATH']}")
    (docker_folder / "config.json").write_text('{"credsStore": "test", "credHelpers": {"gone.test": "gone"}}')
    warnings = []
    found = registry_logins.collect_login_headers(
        ["one.test/a", "token.test/a", "none.test/a", "gone.test/a"], warnings
    )
    assert sorted(map(decoded, found), key=len) == [
        {"identitytoken": "t", "serveraddress": "token.test"},
        {"username": "u", "password": "p", "serveraddress": "one.test"},
    ]
    assert len(warnings) == 1 and "cannot run docker-credential-gone" in warnings[0]


@pytest.mark.parametrize("front_end", ["command", "module"])
async def test_only_a_login_that_has_read_the_image_replaces_the_stored_one(
    shop, module, registry, docker_folder, front_end
):
    async def deploy_as(username, password):
        auths = {LOGIN["registry"]: {"username": username, "password": password}}
        (docker_folder / "config.json").write_text(json.dumps({"auths": auths}))
        if front_end == "command":
            return await shop.deploy(password, image=IMAGE)
        given = {"name": "web", "image": IMAGE, "labels": {"a": password}, "wait": False}
        return str(await module("swarm_service", **given, with_registry_auth=True))

    pinned = f"{IMAGE}@sha256:{'a' * 64}"
    registry[IMAGE] = registry[pinned] = build("a", "amd64")
    await deploy_as("deploy", "first")
    output = await deploy_as("githubactions", "runner")
    assert stored_login(shop.door)["password"] == "first" and re.search(r"login .*not stored", output)
    await deploy_as("deploy", "second")
    assert stored_login(shop.door)["password"] == "second"
    registry[pinned] = build("a", "amd64", StandIn="cached")  # a host has answered, and not the registry
    await deploy_as("deploy", "third")
    assert stored_login(shop.door)["password"] == "second"


PUBLIC = "registry.test:5000/public:1"


class Hub:
    """A registry that gives "public" and official images to anybody, and refuses the password "dead" for all images."""

    def __init__(self, folder):
        self._folder = folder
        self.is_limited = False
        self.anonymous_requests = 0

    def sign_in(self, password):
        login = {"username": "deploy", "password": password}
        auths = dict.fromkeys((LOGIN["registry"], "other.test", "docker.io"), login)
        (self._folder / "config.json").write_text(json.dumps({"auths": auths}))

    def answer(self, image, header):
        is_public = "public" in image or "/" not in image
        password = decoded(header).get("password") if header else None
        self.anonymous_requests += not password
        if self.is_limited and not password:
            return 429, b'{"message": "toomanyrequests"}'
        if not is_public and password in (None, "dead"):
            return 401, b'{"message": "unauthorized"}'
        refusal = {"LoginError": "unauthorized"} if password == "dead" else {}  # the manager has asked again
        return 200, json.dumps(build("a", "amd64", **refusal)).encode()


@pytest.fixture
def hub(monkeypatch, docker_folder):
    found, exchange = Hub(docker_folder), client.Client.exchange

    def answer(self, method, target, payload, headers):
        if not target.startswith("/distribution/"):
            return exchange(self, method, target, payload, headers)
        return found.answer(target[len("/distribution/") : -len("/json")], headers.get("X-Registry-Auth"))

    monkeypatch.setattr(client.Client, "exchange", answer)
    monkeypatch.setattr(
        Connection,
        "exchange",
        lambda self, *request: answer(client.Client(self.path.removeprefix("unix://")), *request),
    )
    found.sign_in("first")
    return found


def stored_password(shop):
    return (stored_login(shop.door) or {}).get("password")


@pytest.mark.parametrize(
    ("image", "is_limited", "is_stored"),
    [(PUBLIC, False, False), ("postgres:17", False, False), (IMAGE, False, True), (PUBLIC, True, True)],
)
async def test_a_found_login_is_stored_and_planned_unless_the_image_is_seen_to_be_public(
    shop, hub, image, is_limited, is_stored
):
    hub.is_limited = is_limited
    plan = await shop.deploy(1, image=image)
    assert stored_password(shop) == ("first" if is_stored else None)
    assert ("registry_auth: your login for registry.test:5000" in plan) is is_stored and "first" not in plan
    assert hub.anonymous_requests == 1
    hub.is_limited = False
    assert "no changes" in await shop("deploy")


async def test_an_unchanged_official_image_costs_no_anonymous_request(shop, hub):
    await shop.deploy(1, image="postgres:17")
    hub.is_limited = True
    assert "no changes" in await shop("deploy") and hub.anonymous_requests == 1


async def test_a_requested_login_is_stored_for_a_public_image_and_no_found_one_replaces_it(shop, hub):
    await shop.deploy(1, image=PUBLIC)
    assert "keeps running" in await shop("deploy --with-registry-auth") and stored_password(shop) == "first"
    hub.sign_in("second")
    assert "no changes" in await shop("deploy")
    await shop.deploy(2, image=PUBLIC)
    assert stored_password(shop) == "first"


async def test_a_module_stores_the_login_that_it_is_asked_for(swarm, module, hub):
    await module("swarm_service", name="web", image=PUBLIC, with_registry_auth=True, wait=False)
    assert stored_login(swarm)["password"] == "first" and not hub.anonymous_requests


async def test_a_login_that_the_registry_has_refused_replaces_none(shop, hub):
    shop.write(1, image=PUBLIC)
    await shop("deploy --with-registry-auth")
    hub.sign_in("dead")
    assert "not stored" in await shop("deploy --with-registry-auth") and stored_password(shop) == "first"


async def test_a_login_does_not_follow_a_service_to_another_registry_and_returns_with_a_rollback(shop, hub):
    await shop.deploy(1, image=IMAGE)
    await shop.deploy(2, image="other.test/public")
    assert stored_password(shop) is None and registry_logins.LOGIN_LABEL not in shop.spec().labels
    assert "registry_auth: your login" in await shop("rollback --yes") and stored_password(shop) == "first"
    assert "registry_auth" not in await shop("rollback 2 --yes") and stored_password(shop) is None


async def test_a_built_image_gets_no_found_login_and_no_registry_is_asked(shop, hub, monkeypatch):
    monkeypatch.setattr(BuiltImages, "_inspect_image", lambda _self, _name: {"Id": "sha256:" + "b" * 64})
    (shop.folder / "Dockerfile").write_text("FROM scratch")
    await shop.deploy(1, image=IMAGE, build=".")
    assert stored_login(shop.door) is None and not hub.anonymous_requests
