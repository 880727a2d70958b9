"""The rules for all modules in real playbooks. OTHER_ANSIBLE names the environment of another ansible-core."""

import asyncio
import json
import os
import subprocess
import sys
import textwrap

from ansible.parsing.vault import VaultLib, VaultSecret

from swarm_agent.model.objects import Secret, Service
from swarm_agent.model.stack.deployments import Deployment
from tests.support.labkit import ROOT

HEAD = """
- hosts: all
  gather_facts: false
  collections: [swarm.cluster]
  module_defaults:
    group/swarm.cluster.cluster: {socket: "{{ door }}"}
    swarm.cluster.swarm_service: {wait: false, resolve_image: never}
    swarm.cluster.swarm_stack: {wait: false, resolve_image: never}
"""


def encrypt(text):
    return VaultLib().encrypt(text, VaultSecret(b"password")).decode()


async def play(door, folder, text, hosts="one"):
    """Return what Ansible has printed."""
    for name, content in {"play.yml": HEAD + text, "hosts": hosts, "password": "password"}.items():
        (folder / name).write_text(content)
    given = {
        "door": str(door.path),
        "ansible_python_interpreter": sys.executable,
        "ansible_async_dir": f"{folder}/jobs",
    }
    program = f"{os.environ.get('OTHER_ANSIBLE', sys.prefix)}/bin/ansible-playbook"
    command = [program, "-ihosts", "-clocal", "--diff", "--vault-id=password", "-e", json.dumps(given), "play.yml"]
    variables = {**os.environ, "ANSIBLE_COLLECTIONS_PATH": str(ROOT / "collections")}
    done = await asyncio.to_thread(
        subprocess.run, command, cwd=folder, env=variables, stdin=subprocess.DEVNULL, capture_output=True, text=True
    )
    assert done.returncode == 0, done.stdout[-3000:] + done.stderr
    return " ".join((done.stdout + done.stderr).split())


async def test_a_changed_value_is_traced_through_variables_loops_and_vaults(upgraded, tmp_path):
    (tmp_path / "vault.yml").write_text(encrypt("pins: [{name: pin, data: 012345}]"))
    text = """
  ignore_errors: true
  vars_files: [vault.yml]
  vars:
    tag: 1.10
    port: 80
    declared: [{name: web, image: web, args: [--appendonly, yes]}]
  tasks:
    - {swarm_secret: , args: "{{ item }}", loop: "{{ pins }}", no_log: true}
    - {swarm_service: , args: "{{ {'replicas': 1} | combine(declared[item]) }}", loop: [0]}
    - swarm_service: {name: app, image: "app:{{ tag }}"}
    - swarm_node_info: {labels: {os: "{{ os }}"}}
    - swarm_service: {name: right, image: web, env: {RIGHT1: 8080, RIGHT2: "{{ port + 1 }}", RIGHT3: "1.10"}}
"""
    printed = await play(upgraded, tmp_path, text, "one os=24.10")
    for subject in ("data is", "args.1 is", "tag in image is", "labels.os is"):
        assert subject in printed
    assert "env.RIGHT" not in printed and "12345" not in printed and "5349" not in printed
    view = upgraded.store.view()
    assert view.by_name(Service, "right")
    if "OTHER_ANSIBLE" not in os.environ:  # before 2.19, a variable has no origin
        assert "ignored=4" in printed and len(view.all(Service)) == 1 and not view.all(Secret)


async def test_no_diff_shows_a_value_from_a_vault(upgraded, tmp_path):
    files = {"vault.yml": "vault_pw: hunter1", "app.env": "A='hunter2'", "app.conf": "login hunter3"}
    for name, content in files.items():
        (tmp_path / name).write_text(encrypt(content))
    text = """
  vars_files: [vault.yml]
  vars:
    pw: "{{ vault_pw }}"
    configs: [{name: looped, data: "pw={{ pw }}"}]
    inline: !vault |
INLINE
  tasks:
    - swarm_config: {name: a, data: "pw={{ pw }}", labels: {a: "{{ inline }}", b: "x{{ inline }}", c: shown}}
    - {swarm_config: , args: "{{ configs[item] }}", loop: [0]}
    - swarm_stack:
        name: shop
        mode: compose
        env: {K: hunter5, TAG: "1.10"}
        definition:
          services:
            web: {image: "web:$TAG", env_file: app.env, labels: {a: "{{ pw }}", k: $K}, configs: [conf], secrets: [k]}
          configs: {conf: {file: app.conf}}
          secrets: {k: {environment: K}}
""".replace("INLINE", textwrap.indent(encrypt("hunter4"), " " * 6))
    printed = await play(upgraded, tmp_path, text)
    assert "hunter" not in printed and "shown" in printed and "web:1.10" in printed
    assert upgraded.store.view().by_name(Service, "shop_web").spec.task_template.container_spec.env == ["A=hunter2"]


async def test_three_hosts_declare_the_same_in_the_background(upgraded, tmp_path):
    text = """
  tasks:
    - {swarm_service: {name: web, image: web}, async: 100, poll: 1}
    - {swarm_stack: {name: shop, definition: {services: {web: {image: web}}}}, async: 100, poll: 1}
    - {swarm_node_info: , async: 100, poll: 1, run_once: true}
"""
    printed = await play(upgraded, tmp_path, text, "one\ntwo\nthree")
    service_task, _, stack_task = printed.partition("TASK [swarm_stack]")
    view = upgraded.store.view()
    assert service_task.count("changed: [") == len(view.all(Deployment)) == 1 and len(view.all(Service)) == 2
    assert "changed: [" in stack_task  # also on each host that has followed the release
    assert (tmp_path / "jobs").stat().st_mode & 0o777 == 0o700


async def test_a_password_does_not_lose_its_dollar(upgraded, tmp_path):
    (tmp_path / "vault.yml").write_text(encrypt("pw: a$hunter"))
    text = """
  ignore_errors: true
  vars_files: [vault.yml]
  tasks:
    - swarm_stack: {name: bad, definition: {services: {a: {image: a, environment: {A: "{{ pw }}"}}}}}
    - swarm_stack:
        name: good
        env: {PW: "{{ pw }}"}
        definition: {services: {a: {image: a, environment: {A: $PW, B: "{{ pw | replace('$', '$$') }}"}}}}
"""
    printed = await play(upgraded, tmp_path, text)
    assert "environment.A: a value" in printed and "hunter" not in printed and "not intended" not in printed
    [service] = upgraded.store.view().all(Service)
    assert service.spec.task_template.container_spec.env == ["A=a$hunter", "B=a$hunter"]
