"""Our reader against the real `docker compose config`, on a corpus and on generated projects. Needs no lab."""

import json
import random
import shutil
from pathlib import Path

import pytest
import yaml

from swarm_client.compose.keys import FILE, SERVICE
from tests.support import programs
from tests.support.compose_reference import differences, ours, theirs

CORPUS = Path(__file__).parent / "compose_corpus"
PROJECTS = sorted(path.name for path in CORPUS.iterdir())
OUTER = {"OUTER": "outer"}
FORMS = {
    "command": ["a 'b c'", ["d"], ""],
    "environment": [["A=1", "OUTER"], {"A": 2, "B": True}, {"B": None, "OUTER": "x"}],
    "labels": [["a=1"], {"a": "2", "b": "${OUTER}"}],
    "ports": [["80:80"], ["80:81", 82], [{"target": 80, "published": "80"}], ["127.0.0.1:80:80/udp"]],
    "volumes": [["./a:/a"], ["data:/a:ro", "/b"], [{"type": "tmpfs", "target": "/b"}]],
    "networks": [["a"], {"a": {"aliases": ["x"]}}, {"b": None, "a": {"aliases": ["y"]}}],
    "depends_on": [["db"], {"db": {"condition": "service_healthy"}}],
    "secrets": [["key"], [{"source": "key", "mode": 0o400}], [{"source": "key", "target": "other"}]],
    "dns": ["192.0.2.1", ["192.0.2.2", "192.0.2.1"]],
    "healthcheck": [{"test": "a", "retries": "${N:-3}"}, {"test": ["CMD", "b"]}, {"disable": "${NO:-false}"}],
    "logging": [{"driver": "a", "options": {"x": "1"}}, {"driver": "b"}, {"options": {"y": "2"}}],
    "ulimits": [{"nofile": 5}, {"nofile": {"soft": 1, "hard": 2}}, {"nproc": "${N:-3}"}],
    "build": ["./a", {"context": "./b", "args": ["A=1"]}, {"args": {"B": 2}}],
    "deploy": [{"replicas": "${N:-2}"}, {"resources": {"limits": {"memory": "1g"}}}, {"labels": ["a=1"]}],
    "read_only": [True, "${NO:-false}"],
}


@pytest.fixture(scope="module")
def compose():
    return programs.from_conda_forge("docker-compose", "docker-compose=5.5.1")


def compared(compose, folder):
    mine, reference = ours(folder, OUTER), theirs(compose, folder, OUTER)
    assert isinstance(mine, dict) and isinstance(reference, dict), (mine, reference)
    return differences(mine, reference)


def as_on_windows(text):
    return text.replace("\n", "\r\n")


@pytest.mark.parametrize(
    "saved", [str, as_on_windows, lambda text: "\ufeff" + text.rstrip("\n")], ids=["", "crlf", "bom"]
)
@pytest.mark.parametrize("name", PROJECTS)
def test_the_corpus(compose, tmp_path, name, saved):
    folder = shutil.copytree(CORPUS / name, tmp_path / name)
    for path in [*folder.rglob("*.yaml"), *folder.rglob(".env")]:
        path.write_bytes(saved(path.read_text()).encode())
    assert compared(compose, folder) == {}


def test_the_comparison_sees_a_difference(compose):
    found = differences(
        ours(CORPUS / "variables", {**OUTER, "PORT": "1"}), theirs(compose, CORPUS / "variables", OUTER)
    )
    assert found == {"services.web.ports.0.published": ("1", "8080")}


def generated(rng, tags):
    """Return the keys of a service as YAML, each in one of its forms."""
    keys = rng.sample(sorted(FORMS), 8)
    return ", ".join(f"{key}: {rng.choice(tags)} {json.dumps(rng.choice(FORMS[key]))}" for key in keys)


@pytest.mark.parametrize("seed", range(10))
def test_generated_overrides_and_extensions(compose, tmp_path, seed):
    rng, tags = random.Random(seed), [""] * 6 + ["!override", "!reset"]
    base, override = ["services:", "  db: {image: db}"], ["services:"]
    for number in range(10):
        base += [f"  s{number}: {{image: app, {generated(rng, [''])}}}"]
        base += [f"  e{number}: {{extends: s{number}, {generated(rng, tags)}}}"]
        override += [f"  s{number}: {{{generated(rng, tags)}}}"]
    objects = {"networks": {"a": None, "b": None}, "volumes": {"data": None}, "secrets": {"key": {"file": "key"}}}
    (tmp_path / "compose.yaml").write_text("\n".join([*base, yaml.safe_dump(objects)]))
    (tmp_path / "compose.override.yaml").write_text("\n".join(override))
    assert compared(compose, tmp_path) == {}


def test_the_table_has_every_key_of_the_specification(compose):
    program = compose.read_bytes()  # it contains the specification's schema
    start = program.rfind(b"{", 0, program.index(b'"compose_spec.json"'))
    schema, _end = json.JSONDecoder().raw_decode(program[start : start + 500_000].decode(errors="replace"))
    definitions = schema.get("definitions") or schema["$defs"]

    def specified(part, path):
        part = definitions[part["$ref"].rpartition("/")[2]] if "$ref" in part else part
        named = [inner for pattern, inner in part.get("patternProperties", {}).items() if pattern != "^x-"]
        for inner in [*part.get("oneOf", []), *named, *([part["items"]] if "items" in part else [])]:
            yield from specified(inner, path)
        for name, inner in part.get("properties", {}).items():
            yield (*path, name)
            yield from specified(inner, (*path, name))

    def is_known(shape, path):
        while hasattr(shape, "item"):
            shape = shape.item
        if not path or not hasattr(shape, "keys"):
            return not path or type(shape).__name__ == "Unchecked" or shape.may_be_mapping
        return path[0] in shape.keys and is_known(shape.keys[path[0]].shape, path[1:])

    paths = set(specified(schema, ()))
    assert [path for path in sorted(paths) if not is_known(FILE, path)] == []
    assert set(SERVICE.keys) == {path[1] for path in paths if path[0] == "services" and len(path) == 2}
