"""How the module swarm_agent decides that a host is back in its cluster after an agent restart."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest.mock import Mock

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils import host_state
from ansible_collections.swarm.cluster.plugins.module_utils.host_state import RestartNote
from ansible_collections.swarm.cluster.plugins.modules.swarm_agent import wait_for_return

from swarm_client.api.client import Client
from swarm_client.api.errors import ApiError, Unreachable
from tests.unit.api.kit import Door


class Agent:
    """A fake manager agent with fixed responses."""

    def __init__(self, nodes: Any, state: str = "active") -> None:
        self.answers = {"/info": {"Swarm": {"LocalNodeState": state, "ControlAvailable": True}}, "/nodes": nodes}

    def get(self, path: str) -> Any:
        if isinstance(self.answers[path], Exception):
            raise self.answers[path]
        return self.answers[path]


def manager(name: str, reachability: str = "reachable") -> dict[str, Any]:
    status = {"Leader": name == "a", "Reachability": reachability}
    about = {"Spec": {"Role": "manager"}, "Status": {"State": "ready"}, "ManagerStatus": status}
    return {"ID": name, "Description": {"Hostname": name}, **about}


async def test_a_host_outside_of_any_cluster_has_nothing_to_wait_for(door: Door) -> None:
    assert await asyncio.to_thread(host_state.read_state, Client(str(door.path))) == host_state.INACTIVE


async def test_a_manager_of_a_healthy_cluster_has_no_problems(swarm: Door) -> None:
    assert await asyncio.to_thread(host_state.read_state, Client(str(swarm.path))) == ("active", [])


GONE = ["manager b is unreachable"]


@pytest.mark.parametrize(
    ("before", "agent", "back"),
    [
        ([], Agent([manager("a"), manager("b")]), True),
        ([], Agent([manager("a"), manager("b", "unreachable")]), False),
        (GONE, Agent([manager("a"), manager("b", "unreachable")]), True),
        (GONE, Agent([manager("a"), manager("b", "unreachable"), manager("c", "unreachable")]), False),
        ([], Agent([], state="pending"), False),
        ([], Agent(ApiError("GET /nodes", 500, "The swarm does not have a leader")), False),
        (None, Agent(ApiError("GET /nodes", 500, "The swarm does not have a leader")), True),
    ],
)
def test_a_manager_is_back_when_nothing_is_worse_than_before(
    before: list[str] | None, agent: Agent, back: bool
) -> None:
    assert host_state.check_recovery(agent, ("active", before))[0] == back


def test_an_agent_that_does_not_answer_yet_is_not_back() -> None:
    agent = Agent([])
    agent.answers["/info"] = Unreachable("nothing listens there")
    assert host_state.check_recovery(agent, ("active", [])) == (False, "nothing listens there")


def test_the_module_fails_only_if_the_host_stays_away() -> None:
    module = Mock(params={"wait_timeout": 0})
    wait_for_return(module, Agent([manager("a")]), ("active", []), RestartNote("docker.sock"))
    module.fail_json.assert_not_called()
    wait_for_return(module, Agent([], state="pending"), ("active", []), RestartNote("docker.sock"))
    assert "its state is pending" in module.fail_json.call_args.kwargs["msg"]
