"""swarm_env, swarm_env_info and swarm_stack in a real playbook, against the agent's front door."""

import asyncio
import json
import os
import re
import subprocess
import sys

from swarm_agent.model.objects import Service
from swarm_agent.model.stack.variables import Variable
from tests.support.labkit import ROOT

SERVICE = {"image": "web", "command": "serve $PW", "environment": {"A": "${PW}"}, "configs": ["settings"]}
DEFINITION = {"services": {"web": SERVICE}, "configs": {"settings": {"content": "pw=$PW"}}}


def task(module, more=(), **options):
    return {f"swarm.cluster.swarm_{module}": options, **dict(more)}


def play(door, folder, tasks):
    """Returns what Ansible has printed."""
    (folder / "play.yml").write_text(
        json.dumps(
            [
                {
                    "hosts": "localhost",
                    "gather_facts": False,
                    "vars": {"ansible_python_interpreter": sys.executable},
                    "module_defaults": {"group/swarm.cluster.cluster": {"socket": str(door.path)}},
                    "tasks": tasks,
                }
            ]
        )
    )
    command = [f"{sys.prefix}/bin/ansible-playbook", "-i", "localhost,", "-c", "local", "--diff", "-vvv", "play.yml"]
    variables = {**os.environ, "ANSIBLE_COLLECTIONS_PATH": str(ROOT / "collections"), "ANSIBLE_INJECT_INVOCATION": "1"}
    done = subprocess.run(
        command, cwd=folder, env=variables, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout[-4000:] + done.stderr
    return done.stdout + done.stderr


def expect(*conditions):
    return {"ansible.builtin.assert": {"that": list(conditions)}}


async def test_a_playbook_stores_and_deploys_variables_and_prints_no_value(upgraded, tmp_path):
    (tmp_path / "live.env").write_text("PW='hunter$1'\nS3_1=1\nOLD=hunter")
    noted, checked = {"register": "it"}, {"register": "it", "check_mode": True}
    rotated = {"stack": "shop", "variables": {"PW": "{{ 'hun' ~ 'ter2' }}", "S3_1": "1"}, "exclusive": True}
    deploy = task("stack", name="shop", definition=DEFINITION, mode="compose", wait=False, resolve_image="never")
    tasks = [
        task("env", stack="shop", file="live.env"),
        deploy,
        task("env", checked, **rotated),
        task("env", noted, **rotated),
        expect("it.actions == ['changed variable PW', 'removed variable OLD']"),
        task("env", noted, **rotated),
        expect("it is not changed"),
        deploy,
        task("stack", name="shop", definition={"services": {"old": {"image": "web", "user": "$S3_1"}}}, wait=False),
        task("env_info", noted, stack="shop"),
        expect(
            "it.variables | map(attribute='name') | list == ['PW', 'S3_1']", "it.variables[0].files == ['live.env']"
        ),
        task("env", stack="shop", names=["S3_1", "NONE"], state="absent"),
    ]
    printed = await asyncio.to_thread(play, upgraded, tmp_path, tasks)
    assert "hunter" not in printed and "A=(hidden, new)" in printed
    view = upgraded.store.view()
    assert view.by_name(Service, "shop_web").spec.task_template.container_spec.env == ["A=hunter2"]
    assert view.by_name(Service, "shop_old").spec.task_template.container_spec.user == "1"
    assert [it.name for it in view.all(Variable)] == ["PW"]


async def test_a_stack_asks_for_variables_in_a_call_of_its_own_only_if_it_may_have_some(upgraded, tmp_path):
    def deploy(**environment):
        definition = {"services": {"web": {"image": "web", "environment": environment}}}
        return task("stack", name="shop", definition=definition, wait=False, resolve_image="never")

    store = task("env", stack="shop", variables={"PW": "{{ 'hun' ~ 'ter2' }}"})
    printed = await asyncio.to_thread(play, upgraded, tmp_path, [deploy(A="1"), store, deploy(A="$PW"), deploy(A="2")])
    calls = [part.count("Using module file") for part in printed.split("TASK [")[1:]]
    assert calls == [1, 1, 2, 3] and "hunter" not in printed and re.search(r"PW: .*no service", printed)
    assert upgraded.store.view().by_name(Service, "shop_web").spec.task_template.container_spec.env == ["A=2"]


async def test_check_mode_works_before_the_cluster_exists(module):
    assert (await module("swarm_env_info", check=True))["variables"] == []
    assert not (await module("swarm_env", check=True, stack="shop", state="absent", exclusive=True))["changed"]
    refusal = (await module("swarm_env", stack="shop", state="absent"))["msg"]
    assert "state: absent" in refusal and "names" in refusal and "exclusive: true" in refusal
