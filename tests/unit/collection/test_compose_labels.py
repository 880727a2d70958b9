"""The Compose reader gives each label of ours its effect, or says why it has none."""

import pytest

from swarm_client.compose.nodes import ComposeError, Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.translation import translate_project
from swarm_client.rules.label_rules import Place
from swarm_client.rules.label_table import TABLE

BOTH_MODES = pytest.mark.parametrize("stack_file", [False, True])
NAMING_FOLDERS = {f"swarm.volumes.{it}" for it in ("data", "content", "merged", "send")}
OF_SERVICES = {
    row.name.replace("NAME", "x"): "all"
    for row in TABLE.rows
    if row.place is Place.SERVICE and not row.is_internal and row.name not in {*NAMING_FOLDERS, "swarm.task.socket"}
}


def read(service, stack_file=False, folder="/project", **top):
    """Return the options of the service, and the warnings. A second service shares the project's objects."""
    document = {"services": {"web": {"image": "i", **service}, "db": {"image": "i"}}, **top}
    findings = Findings()
    found = translate_project(
        load_project(Request([document], str(folder), "s", {"KEY": "k"}, stack_file=stack_file), findings)
    )
    return found.desired["services"]["web"], findings.warnings


def test_all_labels_of_services_work_under_labels():
    web, warnings = read({"labels": OF_SERVICES})
    assert OF_SERVICES.items() <= web["labels"].items() and warnings == []
    assert list(web["container_labels"]) == ["com.docker.stack.namespace"]


def test_a_stack_file_warns_about_each_of_them_unless_the_service_has_it_too():
    web, warnings = read({"labels": OF_SERVICES}, stack_file=True)
    assert OF_SERVICES.items() <= web["container_labels"].items()
    assert sum("deploy.labels" in text for text in warnings) == len(OF_SERVICES) == len(warnings)
    assert read({"labels": OF_SERVICES, "deploy": {"labels": OF_SERVICES}}, stack_file=True)[1] == []


@BOTH_MODES
def test_the_choice_of_socket_stays_on_the_containers_where_it_works(stack_file):
    web, warnings = read({"labels": {"swarm.task.socket": "engine"}}, stack_file)
    assert web["container_labels"]["swarm.task.socket"] == "engine" and warnings == []


def test_a_label_file_counts_as_labels(tmp_path):
    service, file = {"label_file": "web.labels"}, tmp_path / "web.labels"
    file.write_text("swarm.publish.addresses=127.0.0.1\n")
    assert read(service, folder=tmp_path)[0]["labels"]["swarm.publish.addresses"] == "127.0.0.1"
    file.write_text("swarm.https.allow=192.0.2.0/24\n")
    with pytest.raises(ComposeError, match=r"swarm\.https\.allow .* swarm\.http\.allow"):
        read(service, folder=tmp_path)


@BOTH_MODES
@pytest.mark.parametrize(
    ("name", "words"),
    [
        ("swarm.https.basic_auth", "did you mean swarm.http.basic_auth"),
        ("SWARM.HTTP.ALLOW", "did you mean swarm.http.allow"),
        ("swarm.volume.scratch", "did you mean swarm.volumes.scratch"),
        ("swarm.publish.bind", "use one of swarm.publish.addresses"),
        ("swarm.http.trusted_proxies", "swarm_cluster"),
        ("swarm.http.router", "swarm_node"),
    ],
)
def test_a_wrong_name_is_refused_under_both_keys(name, words, stack_file):
    for service in ({"labels": [f"{name}=x"]}, {"deploy": {"labels": {name: "x"}}}):
        with pytest.raises(ComposeError, match=words):
            read(service, stack_file)


@BOTH_MODES
@pytest.mark.parametrize("kind", ["networks", "secrets", "configs"])
def test_other_objects_cannot_have_a_label_of_a_service(kind, stack_file):
    entry = {"labels": {"swarm.http.allow": "10.0.0.1"}, **({} if kind == "networks" else {"environment": "KEY"})}
    with pytest.raises(ComposeError, match=rf"{kind}\.x\.labels.*no effect") as refusal:
        read({kind: ["x"]}, stack_file, **{kind: {"x": entry}})
    assert len(str(refusal.value).splitlines()) == 1


def test_an_image_cannot_have_one(tmp_path):
    (tmp_path / "Dockerfile").write_text("FROM scratch\n")
    with pytest.raises(ComposeError, match=r"swarm.http.port.*no effect.*image"):
        read({"build": {"context": ".", "labels": {"swarm.http.port": "80"}}}, folder=tmp_path)


@BOTH_MODES
def test_each_doubtful_label_gets_one_warning(stack_file):
    volumes = {"data": {"labels": {"swarm.backup.keep": "7", "swarm.tier": "fast"}}}
    service = {"labels": {"swarm.cronjob.enable": "true"}, "volumes": ["data:/a", "data:/b"]}
    web, warnings = read(service, stack_file, volumes=volumes)
    assert "swarm.cronjob.enable" in web["container_labels"] and len(warnings) == 3
    for words in ("swarm.cronjob.enable is not known", "swarm.tier is not known", "the service that mounts the volume"):
        assert words in "\n".join(warnings)


@pytest.mark.parametrize(
    ("name", "value", "key", "words"),
    [
        ("swarm.publish.addresses", "127.0.0.1", {"ports": ["10.0.0.5:80:80"]}, "10.0.0.5"),
        ("swarm.task.depends_on", "cache", {"depends_on": ["db"]}, "db:running"),
        ("swarm.task.privileged", "true", {"privileged": False}, "removes it"),
    ],
)
def test_a_label_that_another_key_replaces_gets_a_warning(name, value, key, words):
    assert read({"labels": {name: value}})[1] == []
    [warning] = read({"labels": {name: value}, **key})[1]
    assert f"label {name}" in warning and "no effect" in warning and words in warning
