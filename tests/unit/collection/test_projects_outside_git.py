"""Outside of git, a stack belongs to the folders that have deployed it. test_ownership.py covers repositories."""

import json

import pytest

from swarm_agent.model.objects import Service
from swarm_client.api import caller
from swarm_client.transport.manager import Manager

from .test_history import shop  # noqa: F401
from .test_ownership import COMMIT, repository, sh

# ruff: noqa: F811
CONSENT = "--allow project:site"


@pytest.fixture
def enter(shop, tmp_path, monkeypatch):
    """Write a project in PLACE/site, and go there."""

    def write(place, image="web:1", service="web", **top):
        folder = tmp_path / place / "site"
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "compose.yaml").write_text(json.dumps({"services": {service: {"image": image}}, **top}))
        monkeypatch.chdir(folder)
        return folder

    return write


def list_images(shop):
    return [it.spec.task_template.container.image.partition("@")[0] for it in shop.door.store.view().all(Service)]


@pytest.mark.parametrize("top", [{}, {"name": "site"}])
async def test_a_second_project_with_the_same_name_needs_consent(shop, enter, top):
    enter("first", **top)
    await shop("deploy")
    enter("second", "other:1", **top)
    assert CONSENT in await shop("deploy", code=1)
    for line in ("down", "restart", "rollback"):
        assert "--project-name" in await shop(line, code=1)
    assert list_images(shop) == ["web:1"]
    await shop(f"deploy {CONSENT}")
    assert list_images(shop) == ["other:1"]


async def test_the_data_of_a_stack_that_is_down_is_still_the_first_projects(shop, enter):
    enter("first")
    await shop("deploy")
    await shop("down")
    enter("second")
    assert CONSENT in await shop("deploy", code=1)


async def test_a_repository_does_not_replace_a_stack_from_outside_of_git(shop, enter):
    enter("first")
    await shop("deploy")
    repository(enter("second"), files={"README": ""})
    assert CONSENT in await shop("deploy", code=1)


async def test_the_same_folder_may_change_everything_and_get_a_repository(shop, enter, tmp_path, monkeypatch):
    enter("first")
    await shop("deploy")
    folder = enter("first", "app:1", "app")
    await shop("deploy --prune")
    sh(folder, f"git init -q; {COMMIT} first")
    await shop("deploy")
    sh(tmp_path, "git clone -q first/site clone/site")
    monkeypatch.chdir(tmp_path / "clone/site")
    await shop("deploy")


async def test_a_copy_on_a_second_laptop_needs_consent_once(shop, enter, monkeypatch):
    def use(laptop, image):
        monkeypatch.setattr("socket.gethostname", lambda: laptop)
        enter("home", image)

    use("one", "web:1")
    await shop("deploy")
    use("two", "web:1")
    assert CONSENT in await shop("deploy", code=1)
    await shop(f"deploy {CONSENT}")  # it changes no service
    for laptop, image in (("one", "web:2"), ("two", "web:3"), ("one", "web:4")):
        use(laptop, image)
        await shop("deploy")
        await shop("ps")


@pytest.mark.parametrize(("line", "variables"), [("deploy -p site", {}), ("deploy", {"CI": "true"})])
async def test_changing_folders_need_consent_only_for_other_services(shop, enter, monkeypatch, line, variables):
    enter("laptop")
    await shop("deploy")
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    for run in (2, 3):
        enter(f"run-{run}", f"web:{run}")
        await shop(line)
    enter("run-4", "blog:1", "blog")
    assert CONSENT in await shop(line, code=1)


async def test_a_colleague_with_a_key_for_the_stack_works_in_a_copy(shop, enter, monkeypatch):
    enter("owner")
    await shop("deploy")
    enter("colleague", "web:2")
    monkeypatch.setattr(Manager, "uses_key", True)
    monkeypatch.setattr(caller, "require_stack", lambda _client, _stack: None)
    await shop("ps")
    await shop("deploy")


async def test_a_project_that_has_lost_its_stack_does_not_take_it_back_unasked(shop, enter):
    enter("first")
    await shop("deploy")
    enter("second", "blog:1", "blog")
    await shop(f"deploy --prune {CONSENT}")
    enter("first")
    assert CONSENT in await shop("deploy", code=1)
