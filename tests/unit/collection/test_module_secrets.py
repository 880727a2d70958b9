"""No module writes a secret to the journal, a diff or the output of -vvv."""

import base64
import json

import pytest
from ansible.module_utils.basic import AnsibleModule
from ansible_collections.swarm.cluster.plugins.module_utils.hidden_diff import HIDDEN_OPTION, hide_diff
from ansible_collections.swarm.cluster.plugins.module_utils.swarm_module import SHOWN_OPTIONS

from tests.unit.collection.all_modules import NAMES, fill_each, read_options
from tests.unit.collection.conftest import run_module

MARKER = "hunter2"


@pytest.mark.parametrize("ending", ["exit_json", "fail_json"])
@pytest.mark.parametrize("name", [it for it in NAMES if it != "swarm_export_file"])  # that one has only an action
def test_no_option_of_any_module_is_shown(name, ending, monkeypatch):
    marked = {key: value for _path, given in fill_each(read_options(name), MARKER) for key, value in given.items()}
    marked = {key: value for key, value in marked.items() if key not in SHOWN_OPTIONS}
    journal, start = [], AnsibleModule.__init__

    def start_and_end(self, argument_spec, **_rules):
        """Accept all options together, and do no work on this machine."""
        start(self, {key: {"type": "raw", "no_log": False} for key in argument_spec})
        getattr(self, ending)(msg="ended", diff={"before": {}, "after": self.params})

    monkeypatch.setenv("PATH", "/usr/bin")  # some modules extend it
    monkeypatch.setattr(AnsibleModule, "__init__", start_and_end)
    monkeypatch.setattr(AnsibleModule, "log", lambda _self, *entry, **fields: journal.append((entry, fields)))
    result = run_module(name, {**marked, HIDDEN_OPTION: [MARKER]}, check=False)
    assert result["msg"] == "ended" and "Invoked with" in str(journal)
    for naming in ("image", "publish", "networks", "secrets", "configs"):
        result["diff"]["after"].pop(naming, None)
    assert MARKER not in json.dumps([journal, result])


async def test_the_diff_of_a_service_names_what_changes_without_its_values(swarm, module):
    for secret in ("hunter1", "hunter2"):
        options = {
            "env": {"A": secret, "B": "same"},
            "command": [secret],
            "args": [secret],
            "healthcheck": {"test": [secret]},
            "logging": {"driver": "splunk", "options": {"splunk-token": secret}},
            "labels": {"url": f"https://me:{secret}@host/", "env": "live"},
        }
        result = await module("swarm_service", name="web", image="web", wait=False, resolve_image="never", **options)
        assert "hunter" not in str(result["diff"])
    assert result["diff"]["after"]["env"] == ["A=(hidden, new)", "B=(hidden)"]
    assert result["diff"]["after"]["labels"] == {"url": "(hidden, new)", "env": "live"}
    assert "A=hunter2" in result["service"]["Spec"]["TaskTemplate"]["ContainerSpec"]["Env"]


def test_a_change_that_the_plan_has_hidden_stays_a_change():
    diff = {"before": {"env": ["A=(hidden)"]}, "after": {"env": ["A=(hidden, new)"]}}
    assert hide_diff([diff], ()) == [diff]


@pytest.mark.parametrize("data", ["postgres", "1", "postgres_password"])
async def test_a_secret_does_not_mask_the_name_that_is_returned(swarm, module, data):
    result = await module("swarm_secret", name="postgres_password", data=data, versioned=True)
    assert result["secret_name"] == "postgres_password_v1" and "*" not in str(result)


async def test_a_config_hides_an_encoded_secret_and_a_former_one(swarm, module):
    encoded = base64.b64encode(f"a=1\npw={MARKER}\n".encode()).decode()
    first = await module("swarm_config", name="ini", data_base64=encoded, **{HIDDEN_OPTION: [encoded]})
    assert first["diff"]["after"]["config ini"]["content"] == "(hidden)"
    second = await module("swarm_config", name="ini", data="a=1\n", **{HIDDEN_OPTION: []})
    assert second["diff"]["before"]["config ini"]["content"] == "a=1\n(hidden)\n"


async def test_a_service_hides_a_former_secret(swarm, module):
    web = {"name": "web", "image": "web", "wait": False, "resolve_image": "never", "exact": True, HIDDEN_OPTION: []}
    mount = {"source": "share", "target": "/mnt", "driver_config": {"name": "local", "options": {"o": MARKER}}}
    await module("swarm_service", **web, labels={"a": MARKER}, container_labels={"a": MARKER}, mounts=[mount])
    diff = str((await module("swarm_service", **web))["diff"])
    assert MARKER not in diff and "/mnt" in diff


async def test_a_result_can_omit_the_service(swarm, module):
    web = {"name": "web", "image": "web", "wait": False, "resolve_image": "never"}
    result = await module("swarm_service", **web, env={"A": MARKER}, return_service=False)
    assert result["changed"] and MARKER not in str(result)
