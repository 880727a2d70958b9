"""All readers of env files agree within a dialect. tests/compat/test_compose_reference.py asks the real Compose."""

import pytest
from ansible.utils.display import Display
from ansible_collections.swarm.cluster.plugins.plugin_utils.community_docker import WORDS

from swarm_client.compose.env_import import read_imported_values
from swarm_client.compose.finding import complete_request
from swarm_client.compose.nodes import ComposeError, Findings
from swarm_client.compose.project import load_project
from swarm_client.compose.request import Request


def read_for_service(folder, data, more=", format: raw"):
    (folder / "app.env").write_bytes(data)
    (folder / "compose.yaml").write_text(f"services: {{web: {{image: web, env_file: [{{path: app.env{more}}}]}}}}")
    findings = Findings()
    project = load_project(complete_request(Request([], ""), str(folder), [], findings), findings)
    return {
        name: it.value for name, it in project.document["services"]["web"]["environment"].items()
    }, findings.warnings


def read_for_module(data):
    return WORDS["swarm_service"]({"name": "web", "env_files": ["app.env"]}, lambda _path: data)["env"]


@pytest.mark.parametrize(
    ("data", "value"),
    [
        (b'A="$B" # c\n', '"$B" # c'),
        (b"A=$$ ${\n", "$$ ${"),
        (b"# A=0\n=====\n  A=one\n", "one"),
        (b"export A=one", "one"),
        (b"A =one\r\n", "one"),
        (b"\xef\xbb\xbfA=one", "one"),
        ("A=one\r\n".encode("utf-16"), "one"),
        (b"A=one\x0ctwo", "one\x0ctwo"),
    ],
)
def test_a_raw_file_is_the_same_for_a_service_an_import_and_a_module(tmp_path, data, value):
    assert read_for_service(tmp_path, data) == ({"A": value}, [])
    assert read_imported_values(data, "app.env", True, []) == read_for_module(data) == {"A": value}


def test_a_colon_separates_only_in_composes_dialect_and_is_never_dropped_silently(tmp_path, monkeypatch):
    data, shown = b"B=two\nA: s3cret\n", []
    monkeypatch.setattr(Display, "warning", lambda _display, text: shown.append(text))
    both = {"B": "two", "A": "s3cret"}
    assert read_for_service(tmp_path, data, "") == (both, []) and read_imported_values(data, "f", False, []) == both
    values, [warning] = read_for_service(tmp_path, data)
    assert values == read_for_module(data) == {"B": "two"}
    assert shown == [warning] and warning.startswith("app.env:2: ") and "s3cret" not in warning
    with pytest.raises(ComposeError, match=r"app\.env:2: "):
        read_imported_values(data, "app.env", True, [])


def test_each_reader_treats_trailing_spaces_as_the_releases_did(tmp_path):
    data = b"A=one \r\n"
    assert read_for_service(tmp_path, data)[0] == read_imported_values(data, "f", True, []) == {"A": "one"}
    assert read_for_module(data) == {"A": "one "}
