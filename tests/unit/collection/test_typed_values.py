"""A value arrives as it was typed, in each option of each module."""

import importlib
import json

import pytest
import yaml
from ansible.parsing.dataloader import DataLoader
from ansible_collections.swarm.cluster.plugins.plugin_utils.checked_action import CheckedAction
from ansible_collections.swarm.cluster.plugins.plugin_utils.sources import Sources
from ansible_collections.swarm.cluster.plugins.plugin_utils.typed_values import TypedValues

from tests.unit.collection.all_modules import COLLECTION, NAMES, PLUGINS, fill_each, read_options

STRUCTURED = {
    "swarm_agent": "settings",
    "swarm_engine": "options",
    "swarm_export_file": "export hosts",
    "swarm_firewall": "hosts ports",
    "swarm_default_backups": "generated_passwords",
    "swarm_host_facts": "engine_options engine_packages",
    "swarm_import": "export nodes secrets_base64",
    "swarm_netcheck": "peers data_paths absent ports candidates",
    "swarm_node": "tokens",
    "swarm_recovery": "successors agreed",
    "swarm_restore": "hosts plan",
    "swarm_service": "hosts reservations.generic configs.mode secrets.mode mounts.tmpfs_mode",
    "swarm_services": "services",  # its action checks each item as the options of swarm_service
    "swarm_stack": "definition desired contents contexts origin",
}
"""The options that do not turn each number into text."""


def check(folder, module, text):
    (folder / "task.yml").write_bytes(text.encode())
    loader = DataLoader()
    typed = TypedValues(Sources(loader))
    typed.check_options(loader.load_from_file(str(folder / "task.yml")), read_options(module))
    return typed


@pytest.mark.parametrize("name", NAMES)
def test_each_module_refuses_a_changed_number_in_each_text(name, tmp_path):
    routes = yaml.load((COLLECTION / "meta/runtime.yml").read_text(), yaml.CSafeLoader)["plugin_routing"]["modules"]
    action = routes[name]["action_plugin"].removeprefix("swarm.cluster.") if name in routes else name
    assert issubclass(importlib.import_module(f"{PLUGINS}.action.{action}").ActionModule, CheckedAction)
    unchecked = {
        path
        for path, arguments in fill_each(read_options(name), 1.5)
        if not check(tmp_path, name, "---\n" + json.dumps(arguments).replace("1.5", "1.10")).problems
    }
    assert unchecked == set(STRUCTURED.get(name, "").split())


@pytest.mark.parametrize(
    ("module", "text", "problems", "warnings"),
    [
        ("secret", "data: 012345", 1, 0),
        ("secret", "data: 12345", 0, 0),
        ("config", "data: {a: true}", 1, 0),
        ("config", "data:\n  a: b", 1, 0),
        ("node", "labels: {os: 24.10, gpu: yes, rack: 7, next: 26.04}", 2, 0),
        ("node", "labels: {1.10: a, NO: b}", 1, 1),
        ("node", "\ufefflabels: {é: 1.10}\r\nname: 022\r\n", 2, 0),
        ("service", "args: [--appendonly, yes, 'no', 8080]", 1, 0),
        ("service", "env: {A: &mask 022, B: *mask, C: 12:30, D: 1_000, E: +49, F: 0x1F}", 6, 0),
        ("service", "env: {A: '1.10', B: !!str 1.10, C: [1, 2], D: ['a'], E: 2027-01-01, F: }", 0, 0),
        ("service", "replicas: 02\ntty: yes\nlimits: {cpus: 0.50}\nresolve_image: no", 0, 0),
        ("service", "configs: [{mode: 400}, {mode: 644}]\nmounts: [{tmpfs_mode: 1777}]", 3, 0),
        ("service", "configs: [{mode: 0400}, {mode: '400'}, {mode: 256}, {mode: 420}, {mode: 0777}]", 0, 0),
        ("service", "configs: [{mode: 500}]", 0, 1),
        ("service", "args: echo a,b\nenv: {A: 2024-01-05T10:00:00Z}", 0, 2),
        ("stack", "env: {A: True, B: true}", 0, 1),
        ("stack", "definition: {services: {a: {environment: {A: 1.10, B: yes, C: true}, ports: [22:22]}}}", 3, 0),
        ("stack", "definition: {services: {test: {init: yes, cpus: 0.50, ports: [{target: 80}]}}}", 0, 0),
        ("stack", "compose: [{services: {a: {secrets: [{mode: 400}]}}}]", 1, 0),
    ],
)
def test_only_a_proven_change_stops(tmp_path, module, text, problems, warnings):
    typed = check(tmp_path, f"swarm_{module}", text)
    assert (len(typed.problems), len(typed.warnings)) == (problems, warnings)


def test_a_problem_names_the_line_and_not_the_value(tmp_path):
    [problem] = check(tmp_path, "swarm_secret", "name: pin\ndata: 012345").problems
    assert "task.yml:2: data" in problem and "12345" not in problem and "5349" not in problem


def test_a_value_without_a_source_is_a_warning():
    typed = TypedValues()
    typed.check_texts({"a": 1.1, "b": True, "c": 18, "d": "text"}, "labels")
    assert (len(typed.problems), len(typed.warnings)) == (0, 3)


@pytest.mark.parametrize(
    ("template", "text", "problems", "warnings"),
    [
        ("v{{ tag | default('latest') }}", "v1.1", 1, 0),
        ("v{{ tags[stage] }}-{{ tags['live'] }}-{{ all[0] }}", "v1.2-1.2-8", 3, 0),
        ("{{ 'v' ~ tag }}", "v1.1", 0, 1),
        ("ratio = {{ tag }}", "ratio = 1.1", 0, 1),
        ("{{ '%.2f' | format(tag) }}", "1.10", 0, 0),
        ("{{ 'tag' }}1.1:{{ port | default(1) }}", "tag1.1:80", 0, 0),
    ],
)
def test_a_number_is_followed_into_a_template(tmp_path, template, text, problems, warnings):
    path, loader = tmp_path / "vars.yml", DataLoader()
    path.write_text(f'{{tag: 1.10, tags: {{live: 1.20}}, stage: live, all: [010], port: 80, env: {{A: "{template}"}}}}')
    variables = loader.load_from_file(str(path))
    typed = TypedValues(Sources(loader, variables))
    typed.check_texts(dict.fromkeys(variables["env"], text), "env")
    assert (len(typed.problems), len(typed.warnings)) == (problems, warnings)
