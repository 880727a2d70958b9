"""A deployment or a module fails if a declared secret or guard would have no effect."""

import base64

import pytest

from swarm_client.compose.nodes import ComposeError

from .test_stack_volumes import translated

ROUTE, GUARD = {"swarm.http.host": "a.test"}, {"swarm.http.allow": "192.0.2.0/24"}


def encode(text):
    return base64.b64encode(text.encode()).decode()


@pytest.mark.parametrize("check", [True, False])
@pytest.mark.parametrize(("declared", "is_refused"), [("old", False), ("new", True)])
async def test_a_stack_file_cannot_change_a_secret_of_the_docker_cli(upgraded, module, declared, is_refused, check):
    body = {"Name": "s_key", "Data": encode("old"), "Labels": {"com.docker.stack.namespace": "s"}}
    await upgraded.call("POST", "/secrets/create", body)
    stored = await upgraded.call("GET", "/secrets/s_key")
    files = translated({"a": {"secrets": ["key"]}}, stack_file=True, secrets={"key": {"file": __file__}})
    given = {"definition": {"x": 1}, "desired": files, "contents": {"secrets/key": encode(declared)}}
    result = await module("swarm_stack", check=check, name="s", wait=False, resolve_image="never", **given)
    assert ("s_key has other content" in result.get("msg", "")) == is_refused == bool(result.get("failed"))
    assert await upgraded.call("GET", "/secrets/s_key") == stored


def test_a_stack_files_guard_on_the_containers_of_a_routed_service_is_refused():
    with pytest.raises(ComposeError, match=r"deploy\.labels"):
        translated({"a": {"labels": GUARD, "deploy": {"labels": ROUTE}}}, stack_file=True)
    translated({"a": {"labels": GUARD, "deploy": {"labels": ROUTE | GUARD}}}, stack_file=True)
