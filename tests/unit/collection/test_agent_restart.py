"""When the module swarm_agent restarts the agent, and what it needs for that."""

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils import agent_units, autolock, host_state
from ansible_collections.swarm.cluster.plugins.modules.swarm_agent import Found, plan

from swarm_agent.api import listener
from swarm_agent.identity.state import StateFolder
from swarm_agent.pki import locking
from swarm_client.api.client import Client

RUNNING = Found("v1", installed=True, activated=True, enabled=True, active=True, socket_lost=False, stale_files=[])
KEY = bytes(range(32))


@pytest.mark.parametrize(
    ("found", "restart"),
    [
        ({}, False),
        ({"enabled": False}, False),
        ({"activated": False}, False),  # only the link of a command is missing
        ({"previous": "v0", "activated": False}, True),
        ({"installed": False}, True),
        ({"stale_files": ["agent.toml"]}, True),
        ({"unfinished": True}, True),
        ({"socket_lost": True}, True),
        ({"active": False}, True),
    ],
)
def test_what_needs_a_new_process(found, restart):
    decided = plan("v1", RUNNING._replace(**found))
    assert decided.restart is restart and bool(decided.actions) is bool(found)


def test_the_units_use_the_agents_names():
    assert f"FileDescriptorName={listener.NAME}\n" in agent_units.SOCKET_TEXT


def test_a_link_to_a_folder_below_home_opens_only_that_folder(tmp_path):
    (tmp_path / "docker").symlink_to("/home/100% docker")
    texts = agent_units.files("", "/opt/a", "/run/a.sock", "docker", [str(tmp_path / "docker"), "/srv/state"])
    assert texts[agent_units.DROP_IN_FILE].splitlines()[-3:] == [
        "ProtectHome=tmpfs",
        'BindPaths="-/home/100%% docker"',
        'ReadWritePaths="-/srv/state"',
    ]


@pytest.mark.parametrize("key", [KEY, None])
def test_the_key_file_tells_whether_a_restart_locks_the_manager(tmp_path, key):
    assert not autolock.locks_on_restart(str(tmp_path))
    folder = StateFolder(tmp_path).certificates
    folder.mkdir()
    (folder / "node.key").write_bytes(locking.wrap(b"the key", key))
    assert autolock.locks_on_restart(str(tmp_path)) is (key is not None)


def test_a_cluster_that_does_not_tell_its_key_needs_a_given_one(tmp_path):
    silent, key = Client(str(tmp_path / "no.sock")), locking.format_unlock_key(KEY)
    assert autolock.key_for_restart(silent, key) == key
    for given in ("", "hunter2"):
        with pytest.raises(autolock.UnlockError, match="set swarm_unlock_key") as refused:
            autolock.key_for_restart(silent, given)
        assert "hunter2" not in str(refused.value)


def test_each_retry_waits_for_the_state_before_the_first_restart(tmp_path):
    note = host_state.RestartNote(str(tmp_path / "docker.sock"))
    note.begin(("active", []), was_running=True)
    assert note.begin(("pending", []), was_running=True)[0] == "active"
    assert note.begin(host_state.INACTIVE, was_running=False)[0] == "active"
    assert note.begin(host_state.INACTIVE, was_running=True) == host_state.INACTIVE  # it has left the cluster
