"""Which cluster, stack and files a command means: never a default for an empty value, and otherwise as in Compose."""

import json
import re

import pytest

from swarm_cli.main import main, parser

from .test_history import shop  # noqa: F401

FILE = "services: {web: {image: 'web:${A:-none}${B:-}', volumes: ['../shared:/shared']}}\n"


@pytest.fixture
def swarm_here(tmp_path, monkeypatch, capsys):
    """Runs a command in a folder, as a shell does. Its only cluster is a socket that does not exist."""
    (tmp_path / "real/app/sub").mkdir(parents=True)
    (tmp_path / "real/app/compose.yaml").write_text(FILE)
    (tmp_path / "current").symlink_to("real/app")
    monkeypatch.setattr("swarm_client.transport.endpoint.ENGINE_SOCKETS", (str(tmp_path / "none.sock"),))
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    for name in ("DOCKER_HOST", "DOCKER_CONTEXT", "SWARM_CLUSTER"):
        monkeypatch.delenv(name, raising=False)

    def swarm(folder, *words, **variables):
        monkeypatch.chdir(tmp_path / folder)
        for name, value in {"PWD": str(tmp_path / folder), **variables}.items():
            monkeypatch.setenv(name, value)
        try:
            code = main(words)
        except SystemExit as stop:
            code = stop.code
        return code, "".join(capsys.readouterr())

    return swarm


@pytest.mark.parametrize(
    "line",
    [
        "--cluster '' deploy",
        "down --host ''",
        "down --context=",
        "down -p ''",
        "deploy -f ''",
        "deploy --env-file ''",
        "deploy --project-directory ''",
        "volume move data ''",
        "explain --lose ''",
        "volume restore data --to ''",
    ],
)
def test_an_empty_argument_is_refused(swarm_here, line):
    code, output = swarm_here("current", *(word.strip("'") for word in line.split()))
    assert code == 2 and "the value is empty" in output


@pytest.mark.parametrize(
    "name",
    ["SWARM_CLUSTER", "DOCKER_HOST", "DOCKER_CONTEXT", "COMPOSE_PROJECT_NAME", "COMPOSE_FILE", "COMPOSE_ENV_FILES"],
)
def test_an_empty_variable_is_refused(swarm_here, name):
    code, output = swarm_here("current", "ps", **{name: ""})
    assert code and f"{name} is empty" in output


@pytest.mark.parametrize("name", ["", "''", "${UNSET_NAME}"])
def test_an_empty_name_is_refused_unless_an_option_replaces_it(swarm_here, tmp_path, name):
    (tmp_path / "current/compose.yaml").write_text(f"name: {name}\n{FILE}")
    for verb in ("config", "down"):
        code, output = swarm_here("current", verb)
        assert code == 1 and re.search(r"compose\.yaml:1: name: .*empty", output)
    assert swarm_here("current", "config", "-p", "shop")[0] == 0


@pytest.mark.parametrize(
    "text",
    [
        "include: [{path: compose.yaml, env_file: '${UNSET_NAME}'}]",
        "include: [{path: compose.yaml, env_file: ['']}]",
        "include: [{path: compose.yaml, project_directory: '${UNSET_NAME}'}]",
        "services: {a: {image: a}, b: {extends: {file: '${UNSET_NAME}', service: a}}}",
    ],
)
def test_an_empty_path_does_not_choose_another_file(swarm_here, tmp_path, text):
    (tmp_path / "current/other.yaml").write_text(text)
    code, output = swarm_here("current", "config", "-f", "other.yaml")
    assert code == 1 and re.search(r"other\.yaml:1: .*path is empty", output)


# The results are those of Compose 5.5.1.
@pytest.mark.parametrize(
    ("folder", "words", "files", "name", "image", "shared"),
    [
        ("current", "", {}, "current", "web:none", "shared"),
        ("current/sub", "", {}, "current", "web:none", "shared"),
        ("current/sub", "-f ../compose.yaml", {}, "current", "web:none", "shared"),
        (".", "-f current/compose.yaml", {}, "current", "web:none", "shared"),
        (".", "--project-directory real/app", {}, "app", "web:none", "real/shared"),
        (
            "current/sub",
            "",
            {"current/sub/.env": "A=near", "current/.env": "A=far\nB=2"},
            "current",
            "web:near2",
            "shared",
        ),
        (
            ".",
            "",
            {".env": "COMPOSE_FILE=real/app/compose.yaml\nCOMPOSE_PROJECT_NAME=staging\nA=1"},
            "staging",
            "web:1",
            "real/shared",
        ),
        (
            ".",
            "--project-directory real",
            {"real/.env": "COMPOSE_FILE=current/compose.yaml"},
            "real",
            "web:none",
            "shared",
        ),
        ("current", "", {"current/.env": "A=1"}, "current", "web:1", "shared"),
    ],
)
def test_names_and_paths_are_those_of_compose(swarm_here, tmp_path, folder, words, files, name, image, shared):
    for path, text in files.items():
        (tmp_path / path).write_text(text)
    project = json.loads(swarm_here(folder, *words.split(), "config", "--format", "json")[1])
    web = project["services"]["web"]
    assert (project["name"], web["image"], web["volumes"][0]["source"]) == (name, image, str(tmp_path / shared))


async def test_a_link_does_not_start_a_second_stack_by_surprise(shop, tmp_path, monkeypatch):  # noqa: F811
    await shop.deploy(1)
    (tmp_path / "current").symlink_to("shop")
    monkeypatch.setenv("PWD", str(tmp_path / "current"))
    refusal = await shop("deploy", code=1)
    assert "stack shop" in refusal and "--project-name" in refusal
    assert "no changes" in await shop("deploy -p shop")


async def test_a_file_outside_of_the_project_has_one_name_in_all_clones(shop, tmp_path, monkeypatch):  # noqa: F811
    for clone in (tmp_path / "mine", tmp_path / "yours"):
        (clone / "deploy").mkdir(parents=True)
        (clone / "site.conf").write_text("x")
        (clone / "deploy/compose.yaml").write_text("services: {web: {image: web, volumes: ['../site.conf:/c:ro']}}")
        monkeypatch.chdir(clone / "deploy")
        plan = await shop("deploy -p site")
    assert "no changes" in plan


async def test_an_empty_name_of_a_volume_is_refused(shop):  # noqa: F811
    text = "services: {db: {image: db, volumes: ['a:/a']}}\nvolumes: {a: {name: '${UNSET_NAME}'}}"
    (shop.folder / "compose.yaml").write_text(text)
    assert re.search(r"volumes\.a\.name: .*empty", await shop("deploy", code=1))


def test_a_flag_without_its_optional_value_is_not_an_empty_argument():
    assert parser().parse_args(["explain", "--lose"]).lose == []
