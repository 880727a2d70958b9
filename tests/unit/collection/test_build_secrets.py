"""The warnings about a build secret that comes from a variable."""

import pytest

from swarm_client.compose.finding import complete_request
from swarm_client.compose.nodes import Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.translation import translate_project

PROJECT = {
    "Dockerfile": "FROM alpine",
    "compose.yaml": "services: {web: {build: {context: ., secrets: [npm]}}}\nsecrets: {npm: {environment: TOKEN}}",
}


def warnings_of(folder, files, env_files=(), **shell):
    for name, text in (PROJECT | files).items():
        (folder / name).write_text(text)
    findings = Findings()
    request = complete_request(Request([], "", variables=shell), str(folder), env_files, findings)
    translate_project(load_project(request, findings))
    return findings.warnings


def test_an_empty_variable_gets_a_warning(tmp_path):
    [warning] = warnings_of(tmp_path, {}, TOKEN="")
    assert "TOKEN is empty" in warning
    assert warnings_of(tmp_path, {}, TOKEN="s3cret") == []


@pytest.mark.parametrize(("name", "env_files"), [(".env", []), ("prod.env", ["prod.env"])])
def test_an_env_file_with_the_secret_in_the_build_context_gets_a_warning(tmp_path, name, env_files):
    [warning] = warnings_of(tmp_path, {name: "TOKEN=s3cret"}, env_files)
    assert f": {name}; list" in warning and "s3cret" not in warning
    assert warnings_of(tmp_path, {".dockerignore": name}, env_files) == []


@pytest.mark.parametrize("text", ["PORT=80", "TOKEN="])
def test_an_env_file_without_the_secret_gets_no_warning(tmp_path, text):
    assert warnings_of(tmp_path, {".env": text}, TOKEN="s3cret") == []
