"""Deployments through the listener for access keys."""

import asyncio

import pytest

from swarm_agent.model.objects import Service
from swarm_client.compose.nodes import Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.translation import translate_project
from tests.unit.api.keyed_kit import open_keyed


async def copy(source, target):
    while data := await source.read(65536):
        target.write(data)
    target.close()


@pytest.fixture
async def key_socket(upgraded):
    """A socket that does what the login program does for the key of stack shop."""
    async with open_keyed(upgraded) as keyed:

        async def log_in(reader, writer):
            answers, requests = await keyed.open(b"")
            await asyncio.gather(copy(reader, requests), copy(answers, writer))

        path = str(upgraded.path.with_name("login.sock"))
        server = await asyncio.start_unix_server(log_in, path)
        yield path
        server.close()


async def test_a_stack_file_that_the_key_may_not_deploy_changes_nothing(upgraded, key_socket, module, tmp_path):
    services = {"first": {"image": "alpine"}, "second": {"image": "alpine", "volumes": ["/srv:/srv"]}}
    found = translate_project(
        load_project(Request([{"services": services}], str(tmp_path), "shop", stack_file=True), Findings())
    )
    given = {"desired": found.desired, "contents": {}, "wait": False, "socket": key_socket}
    result = await module("swarm_stack", name="shop", definition={"x": 1}, **given)
    assert "--allow bind=/srv" in result["msg"] and not upgraded.store.view().by_name(Service, "shop_first")
