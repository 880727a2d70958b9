"""Rules for every playbook and role, checked on their text. tests/unit/playbooks/test_limits.py runs them all."""

import re

import pytest
import yaml
from ansible_collections.swarm.cluster.plugins.module_utils.membership import explain_reset_refusal
from ansible_collections.swarm.cluster.plugins.plugin_utils import run_scope

from tests.support.checked_out import ROOT

PLAYBOOKS = {path.stem: yaml.safe_load(path.read_text()) for path in (ROOT / "playbooks").glob("*.yml")}
PARTS = "check_inventory find_lost_node find_manager find_node form_cluster restore_plan restore_steps"
ENTRIES = sorted(PLAYBOOKS.keys() - {*PARTS.split(), "lab"})  # lab.yml needs no inventory
ON_A_WORKER = {
    "add_nodes": ("swarm_cluster", "w1"), "backup": ("swarm_info", "m1"), "drain": ("swarm_node", "m1"),
    "netcheck": ("swarm_host_facts", "w1"), "remove_node": ("swarm_node", "w1"), "site": ("swarm_agent", "w1"),
    "status": ("swarm_problem_info", "m1"), "upgrade": ("swarm_agent", "w1"),
    "adopt": None, "demo": None, "reboot": None, "recover": None, "replace_node": None, "reset": None, "restore": None,
    "restore_cluster": None, "rotate_ca": None, "rotate_tokens": None, "services": None,
}  # fmt: skip
"""With `--limit w1`, a module that the playbook must call and its host. None means that the playbook refuses."""


def list_plays(name):
    for play in PLAYBOOKS[name]:
        imported = play.get("ansible.builtin.import_playbook")
        yield from list_plays(imported.removesuffix(".yml")) if imported else [play]


def walk(entries):
    for entry in entries:
        yield entry
        for key in ("pre_tasks", "tasks", "post_tasks", "handlers", "block", "rescue", "always"):
            yield from walk(entry.get(key, ()))


@pytest.fixture(scope="module")
def calls():
    """Each task of the playbooks and roles that calls one of Ansible's own modules: (module, arguments, task)."""
    paths = [*ROOT.glob("playbooks/tasks/*.yml"), *ROOT.glob("roles/*/tasks/*.yml")]
    files = [*PLAYBOOKS.values(), *(yaml.safe_load(path.read_text()) for path in paths if path.parts[-3] != "lab")]
    tasks = [task for entries in files for task in walk(entries)]
    return [(key.split(".")[-1], task[key], task) for task in tasks for key in task if key.startswith("ansible.")]


@pytest.mark.parametrize("name", ENTRIES)
def test_exit_code_0_means_that_it_was_done(name):
    plays = list(list_plays(name))
    assert PLAYBOOKS["check_inventory"][0] in plays and name in ON_A_WORKER
    assert {play.get("strategy") for play in plays} == {"linear"}


def test_playbooks_delete_only_their_temporary_files(calls):
    deleted = set()
    for module, arguments, task in calls:
        if module == "file" and arguments["state"] == "absent":
            deleted.update(task.get("loop") or [arguments["path"].split("/")[-1]])
        assert module not in ("command", "shell", "raw") or not re.search(r"\b(rm|prune|delete)\b", str(arguments))
    own = {"snapshot.key", "saved.snapshot", "restored.snapshot", "state-sources", "state.zip", "{{ quorum_file }}"}
    assert deleted == own


def test_modules_delete_only_these_folders_whole():
    """A folder that a user names may hold other files. Such a path must come from own_files.plan_removal."""
    paths = (ROOT / "collections/swarm/cluster/plugins").glob("module*/*.py")
    found = {(path.stem, what) for path in paths for what in re.findall(r"rmtree\(([\w.]+)", path.read_text())}
    assert found == {
        ("access_user", "HOME"), ("router_address", "FOLDER"), ("router_host", "RUN_FOLDER"),  # fixed names of ours
        ("agenthome", "target"), ("agenthome", "os.path.join"),  # versions of the agent
        ("contexts", "self.folder"), ("swarm_agent", "path"),  # see test_own_files.py
    }  # fmt: skip


def test_no_secret_reaches_a_log_a_command_line_or_a_readable_file(calls):
    secret = re.compile(
        r"{{[^}]*\b\w+(_key|_keys|_token|_password|_secrets|_revoke|_offsite|_registry_auth|_daemon_options)\b"
        r"|(_key_file|_access_file) \| swarm.cluster.local_path"
    )
    handling = [call for call in calls if secret.search(str([call[1], call[2].get("environment")]))]
    assert handling
    for module, arguments, task in handling:
        assert (module, arguments.get("mode"), task.get("no_log")) == ("copy", "0600", True), task["name"]


@pytest.mark.parametrize(
    ("groups", "changes", "counts"),
    [
        ({"worker": ["w"]}, {}, (2, 0)),
        ({"Workers": ["w"]}, {"other_plays": ["all"]}, (2, 0)),
        ({"wokers": ["w"], "workers": ["v"]}, {}, (0, 1)),
        ({"worker": ["w"], "workers": []}, {}, (0, 0)),
        ({"worker": ["w"]}, {"other_plays": ["web:worker"]}, (0, 0)),
        ({"worker": ["w"]}, {"works_on_all": False}, (0, 0)),
        ({"worker": ["m"], "ci_workers": ["w"], "brokers": ["w"]}, {}, (0, 0)),
        ({}, {"missing_sources": ["second.yml"]}, (1, 0)),
        ({}, {"limit": ["w"]}, (1, 0)),
        ({"managers": []}, {"limit": ["w"], "other_plays": ["web"]}, (0, 1)),
    ],
)
def test_a_slip_is_refused_and_a_shared_inventory_is_not(groups, changes, counts):
    run = run_scope.Run({"managers": ["m"], **groups}, ["hosts"], [], run_scope.CLUSTER, ["m"], True, None, [])
    assert tuple(map(len, run_scope.check_run(run._replace(**changes)))) == counts


def test_a_playbook_that_only_imports_ours_has_no_plays_of_its_own(tmp_path):
    (tmp_path / "wrapper.yml").write_text("- import_playbook: swarm.cluster.drain")
    (tmp_path / "own.yml").write_text("- import_playbook: wrapper.yml\n- {hosts: web, vars: {a: !vault b}}")
    assert run_scope.list_other_plays(["own.yml", str(ROOT / "site.yml")], tmp_path, ROOT / "playbooks") == ["web"]


def manager(worker_state):
    nodes = [{"id": "m", "state": "ready"}, {"id": "w", "state": worker_state}]
    return {"local_state": "active", "node_id": "m", "nodes": nodes}


WORKER, SILENT = {"local_state": "active", "node_id": "w"}, {"msg": "no answer"}


@pytest.mark.parametrize(
    ("hosts", "outside", "is_refused"),
    [
        ({"w": WORKER}, manager("ready"), True),
        ({"m": manager("ready")}, SILENT, True),
        ({"m": manager("down")}, WORKER, True),
        ({"m": {"local_state": "locked"}}, WORKER, True),
        ({"m": manager("down")}, SILENT, False),
        ({"m": SILENT}, manager("ready"), False),
        ({"w": WORKER}, manager("down"), False),
        ({"w": WORKER}, SILENT, False),
        ({"m": manager("ready"), "w": WORKER}, {"local_state": "inactive", "node_id": ""}, False),
    ],
)
def test_a_limited_reset_spares_what_the_other_hosts_need(hosts, outside, is_refused):
    assert bool(explain_reset_refusal(hosts, [outside], ["m"])) == is_refused
