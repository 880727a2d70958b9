"""The names that docs/how-to/python.md promises, against the agent's API."""

import asyncio
import re
from pathlib import Path

import pytest

import swarm_client
from swarm_agent.model.objects import Service
from swarm_client.api.errors import ApiError
from tests.support.checked_out import ROOT

PROJECT = """
services:
  web:
    image: web:1
    environment: {VERSION: "${VERSION}"}
    deploy: {replicas: 0}
"""


@pytest.fixture(autouse=True)
def without_spares(monkeypatch):
    monkeypatch.setattr(
        "swarm_client.deploy.phases.confirming.await_spares", lambda *_: []
    )  # no leader copies images here


@pytest.fixture
def shop(tmp_path):
    (tmp_path / "shop" / "empty").mkdir(parents=True)
    (tmp_path / "shop" / "compose.yaml").write_text(PROJECT)
    return tmp_path / "shop"


@pytest.fixture
def deploy(upgraded):
    def run(folder, **options):
        with swarm_client.connect(f"unix://{upgraded.path}") as cluster:
            return cluster.deploy(folder, **options)

    return lambda folder, **options: asyncio.to_thread(run, folder, **options)


def deployed(door):
    return {it.spec.name: it.spec.task_template.container_spec.env for it in door.store.view().all(Service)}


async def test_the_manuals_program_deploys_and_then_changes_nothing(upgraded, shop, monkeypatch, capsys):
    [program] = re.findall(r"```python\n(.*?)```", (ROOT / "docs/how-to/python.md").read_text(), re.S)
    monkeypatch.setenv("SWARM_HOST", f"unix://{upgraded.path}")
    monkeypatch.chdir(shop.parent)
    for expected in ("shop changed\n", "shop is unchanged\n"):
        await asyncio.to_thread(exec, program, {})
        assert capsys.readouterr().out == expected
    assert deployed(upgraded) == {"shop_web": ["VERSION=1.4"]}


async def test_a_dry_run_warns_and_changes_nothing(upgraded, shop, deploy, monkeypatch):
    monkeypatch.delenv("VERSION", raising=False)
    result = await deploy(shop, name="staging", dry_run=True)
    assert (result.stack, result.changed, deployed(upgraded)) == ("staging", True, {})
    assert any("VERSION" in text for text in result.warnings)


async def test_prune_removes_what_the_named_files_lack(upgraded, shop, deploy):
    (shop / "next.yaml").write_text(PROJECT.replace("  web:", "  api:"))
    await deploy(shop, variables={"VERSION": "1"})
    await deploy(shop, variables={"VERSION": "2"}, files=["next.yaml"], prune=True)
    assert deployed(upgraded) == {"shop_api": ["VERSION=2"]}


@pytest.mark.parametrize(
    ("below", "options", "cause"),
    [
        ("typo", {}, "is not a folder"),
        ("empty", {}, "outside of"),
        ("", {"files": []}, "files is empty"),
        ("", {"files": [""]}, "files is empty"),
        ("", {"prune": "false"}, "prune must be"),
        ("", {"dry_run": ""}, "dry_run must be"),
        ("", {"timeout": "30"}, "timeout .*number"),
        ("", {"variables": {"VERISON": "2"}}, "variable VERISON"),
        ("", {"variables": {"VERSION": "a\0"}}, "NUL.*: VERSION"),
        ("", {"name": ""}, "name is empty"),
        ("", {"name": "Shop"}, "lower-case"),
        ("", {"name": Path("shop")}, "name .*string.*Path"),
        ("", {"files": "compose.yaml"}, "files .*list"),
        ("", {"files": ["missing.yaml"]}, "cannot read"),
        ("", {"variables": {"VERSION": None}}, "strings.*: VERSION"),
        ("", {"timeout": 0}, "timeout"),
    ],
)
async def test_a_mistake_is_a_client_error_and_deploys_nothing(upgraded, shop, deploy, below, options, cause):
    with pytest.raises(swarm_client.ClientError, match=cause):
        await deploy(shop / below, **options)
    assert deployed(upgraded) == {}


@pytest.mark.parametrize("argument", ["host", "cluster"])
def test_an_empty_target_does_not_mean_the_default_cluster(argument):
    with pytest.raises(swarm_client.ClientError, match=f"{argument} is empty"), swarm_client.connect(**{argument: ""}):
        pass


@pytest.mark.parametrize("argument", ["host", "cluster"])
def test_a_path_is_no_target(argument):
    with (
        pytest.raises(swarm_client.ClientError, match=rf"{argument} .*string.*Path"),
        swarm_client.connect(**{argument: Path("a")}),
    ):
        pass


async def test_a_refusal_of_the_agent_does_not_name_the_request(shop, deploy, monkeypatch):
    def refuse(*_arguments):
        raise ApiError("GET /variables", 403, "not your stack")

    monkeypatch.setattr("swarm_client.project.preparing.read_variables", refuse)
    with pytest.raises(swarm_client.ClientError, match=r"^not your stack$"):
        await deploy(shop, variables={"VERSION": "1"})


async def test_the_folder_is_the_working_folder_of_the_command(upgraded, shop, deploy):
    (shop / "prod").mkdir()
    (shop / "prod" / "all.yaml").write_text(PROJECT.replace("${VERSION}", "${PWD}"))
    (shop / "compose.yaml").unlink()
    (shop / ".env").write_text("COMPOSE_FILE=prod/all.yaml\n")
    await deploy(shop)
    assert deployed(upgraded) == {"prod_web": [f"VERSION={shop}"]}


async def test_an_inherited_compose_file_does_not_choose_another_project(shop, deploy, monkeypatch):
    shop.with_name("other.yaml").write_text(PROJECT)
    monkeypatch.setenv("COMPOSE_FILE", str(shop.with_name("other.yaml")))
    with pytest.raises(swarm_client.ClientError, match="outside of"):
        await deploy(shop)


@pytest.mark.parametrize("dry_run", [True, False])
async def test_the_logger_gets_the_plan(shop, deploy, caplog, dry_run):
    caplog.set_level("INFO", "swarm_client")
    await deploy(shop, variables={"VERSION": "1"}, dry_run=dry_run)
    assert "Stack shop on unix://" in caplog.text and "+ service" in caplog.text
