"""A mount that $PWD leads out of the project's folder never becomes a path of the hosts without a word."""

import json
import re

import pytest

from .test_history import shop  # noqa: F401

DEPLOY = "-f deploy/compose.yaml deploy"


@pytest.fixture
def write(shop, monkeypatch):  # noqa: F811
    """Write a project in deploy/ with this mount. The working folder is the one above it."""
    monkeypatch.setenv("PWD", str(shop.folder))
    for folder in ("deploy", "conf", "../shared"):
        (shop.folder / folder).mkdir()
        (shop.folder / folder / "a.ini").write_text("a")
    (shop.folder / "deploy/.env").write_text("ABOVE=${PWD}/..")

    def run(mount, **more):
        web = {"image": "web:1", "volumes": [mount], **more}
        (shop.folder / "deploy/compose.yaml").write_text(json.dumps({"name": "shop", "services": {"web": web}}))

    return run


def binds(shop):  # noqa: F811
    return [it.source for it in shop.spec().task_template.container_spec.mounts if it.type == "bind"]


@pytest.mark.parametrize(
    ("mount", "relative"),
    [
        ("${PWD}/conf:/c:ro", "../conf"),
        ("$PWD/../shared:/c", "../../shared"),
        ("${PWD}:/c", ".."),
        ("${ROOT:-$PWD}/conf/a.ini:/c", "../conf/a.ini"),
        ("${ABOVE}/shared:/c", "../../shared"),
        ({"type": "bind", "source": "${PWD:-.}/conf", "target": "/c"}, "../conf"),
    ],
)
async def test_a_new_mount_is_refused_with_the_path_that_sends_the_files(shop, write, mount, relative):  # noqa: F811
    write(mount)
    assert f"write {relative}. " in await shop(DEPLOY, code=1)
    write(f"{relative}:/c:ro")
    await shop(DEPLOY)
    assert not binds(shop) and shop.spec().task_template.container_spec.configs


async def test_the_advice_starts_at_the_folder_of_an_included_file(shop, write):  # noqa: F811
    write("${PWD}/conf:/c")
    (shop.folder / "deploy/compose.yaml").rename(shop.folder / "web.yaml")
    (shop.folder / "deploy/compose.yaml").write_text("include: [../web.yaml]")
    assert "write ./conf. " in await shop(DEPLOY, code=1)


@pytest.mark.parametrize("mount", ["{here}/conf:/c", "{here}/conf:${{PWD}}/conf", "${{DATA:-{here}/conf}}:/c"])
async def test_an_absolute_path_stays_one_of_the_hosts(shop, write, mount):  # noqa: F811
    write(mount.format(here=shop.folder))
    assert "$PWD" not in await shop(DEPLOY) and binds(shop) == [f"{shop.folder}/conf"]


async def test_a_deployed_mount_stays_with_a_warning_also_after_down(shop, write):  # noqa: F811
    write(f"{shop.folder}/conf:/c")
    await shop(DEPLOY)
    write("${PWD}/conf:/c", user="7")
    assert re.search(r"/conf.* keeps .*hosts", await shop(DEPLOY))
    await shop("-f deploy/compose.yaml down")
    assert re.search(r"/conf.* keeps .*hosts", await shop(DEPLOY))
    assert binds(shop) == [f"{shop.folder}/conf"]
