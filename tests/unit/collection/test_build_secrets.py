"""The warnings about a build secret that comes from a variable."""

from swarm_client.compose.finding import complete_request
from swarm_client.compose.nodes import Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.translation import translate_project

PROJECT = {
    "Dockerfile": "FROM alpine",
    "compose.yaml": "services: {web: {build: {context: ., secrets: [npm]}}}\nsecrets: {npm: {environment: TOKEN}}",
}


def warnings_of(folder, **shell):
    for name, text in PROJECT.items():
        (folder / name).write_text(text)
    findings = Findings()
    request = complete_request(Request([], "", variables=shell), str(folder), (), findings)
    translate_project(load_project(request, findings))
    return findings.warnings


def test_an_empty_variable_gets_a_warning(tmp_path):
    [warning] = warnings_of(tmp_path, TOKEN="")
    assert "TOKEN is empty" in warning
    assert warnings_of(tmp_path, TOKEN="s3cret") == []
