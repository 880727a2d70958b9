"""A deployment of an older commit stops, with what real clones of each depth and the stack's history can know."""

import itertools
import json

import pytest

from swarm_agent.manager.releases.readiness import Readiness
from swarm_client.api.answers import to_json
from swarm_client.compose.nodes import Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.translation import translate_project
from swarm_client.deploy.progress import FAILED, Status
from swarm_client.resources.origins import limit_origin

from .test_history import PATH, shop  # noqa: F401
from .test_ownership import COMMIT, origin, sh

TOKEN_URL = "https://gitlab-ci-token:glcbt-s3cret@git.test/team/shop.git"
CERTAIN, GUESS, OLDER = "is an ancestor of", "This is a guess", "not known to be its ancestor"


class Team:
    """A repository whose commits have tags, and checkouts of them."""

    def __init__(self, shop, folder, monkeypatch):  # noqa: F811
        self.shop, self.folder, self._monkeypatch = shop, folder, monkeypatch
        self._minutes, self._clones = itertools.count(), itertools.count()
        sh(folder, "git init -q -b main remote")

    def commit(self, *tags, on="", version=""):
        for tag in tags:
            sh(self.folder / "remote", f"git checkout -q --detach {on}" if on else "true")
            image = f"web:{version or tag}"
            (self.folder / "remote/compose.yaml").write_text(f"{{name: shop, services: {{web: {{image: '{image}'}}}}}}")
            date = f"export GIT_COMMITTER_DATE='{1700000000 + 60 * next(self._minutes)} +0000'"
            sh(self.folder / "remote", f"{date}; {COMMIT} {tag} --allow-empty; git tag {tag}")
            on = ""

    def check_out(self, tag, branch="main", full=False):
        """A pipeline's clone of depth 1 over https, or a developer's over ssh."""
        clone = self.folder / f"clone{next(self._clones)}"
        depth, url = ("", "git@git.test:team/shop.git") if full else ("--depth 1", TOKEN_URL)
        sh(self.folder, f"git clone -q {depth} --branch {tag} file://$PWD/remote {clone}")
        sh(clone, f"git remote set-url origin {url}; " + (f"git checkout -q -B {branch}" if branch else "true"))
        self._monkeypatch.chdir(clone)
        return clone

    async def deploy(self, tag, flags="", code=0, **how):
        self.check_out(tag, **how)
        return await self.shop(f"deploy {flags}", code)

    def running(self):
        return self.shop.spec().task_template.container_spec.image.removeprefix("web:")


@pytest.fixture
def team(shop, tmp_path, monkeypatch):  # noqa: F811
    made = Team(shop, tmp_path, monkeypatch)
    made.commit("a", "b", "c", "d")
    return made


@pytest.mark.parametrize(
    ("deployed", "first_is_full", "late_is_full", "finding"),
    [
        ("b", False, False, CERTAIN),
        ("bcd", False, False, CERTAIN),
        ("d", True, False, CERTAIN),
        ("d", False, True, CERTAIN),
        ("d", False, False, GUESS),
        ("cd", False, False, GUESS),
    ],
)
async def test_a_slow_pipeline_stops(team, deployed, first_is_full, late_is_full, finding):
    for tag in deployed:
        assert "commit" not in (await team.deploy(tag, full=first_is_full)).replace("commit:", "")
    refusal = await team.deploy("a", code=1, full=late_is_full)
    assert finding in refusal and team.running() == deployed[-1]
    assert "--allow older:" in refusal and "`swarm rollback` cannot restore" in refusal
    assert finding in await team.shop("deploy --allow-older") and team.running() == "a"
    assert "s3cret" not in json.dumps((await team.shop.door.call("GET", f"{PATH}?stack=shop"))[1])


async def test_a_commit_without_changes_still_stops_the_one_that_it_reverts(team):
    team.commit("revert", version="c")
    await team.deploy("c")
    assert "no changes" in await team.deploy("revert")
    assert CERTAIN in await team.deploy("d", code=1)


async def test_a_deployment_of_some_services_finds_its_commit_in_the_history(team, monkeypatch):
    for tag in "ab":
        await team.deploy(tag)
    monkeypatch.setattr("swarm_client.deploy.desired.limit_origin", lambda origin, _: limit_origin(origin, ["web"]))
    assert "`swarm rollback 1`" in await team.deploy("a", code=1)


async def test_a_rollback_changes_which_commit_runs(team):
    for tag in "abd":
        await team.deploy(tag)
    assert "`swarm rollback 2`" in await team.deploy("b", "--dry-run", code=1)
    await team.shop("rollback 2 --yes")
    assert CERTAIN in await team.deploy("a", code=1)
    assert "ancestor" not in await team.deploy("c")


async def test_a_commit_whose_deployment_failed_does_not_run(team, monkeypatch):
    await team.deploy("b")
    with monkeypatch.context() as patch:
        patch.setattr(Readiness, "compute_status", lambda *_: Status(FAILED, "it ended"))
        await team.deploy("c", code=1)
    assert CERTAIN in await team.deploy("a", code=1)
    output = await team.deploy("b")
    assert "deployment 2" in output and "later commit" in output


async def test_a_stack_that_is_down_takes_any_commit(team):
    await team.deploy("b")
    await team.shop("down")
    await team.deploy("a")


@pytest.mark.parametrize(
    ("fork", "how"),
    [("a", {"branch": "feature"}), ("a", {"branch": ""})],
    ids=["another branch", "a tag"],
)
async def test_an_older_commit_of_another_line_only_gets_a_warning(team, fork, how):
    team.commit("other", on=fork)
    team.commit("newest", on="c")
    await team.deploy("newest")
    assert OLDER in await team.deploy("other", **how) and team.running() == "other"


@pytest.mark.parametrize(("fork", "full"), [("c", False), ("a", True)])
async def test_a_newer_commit_of_the_same_branch_must_contain_the_one_that_runs(team, fork, full):
    await team.deploy("d")
    team.commit("stale", on=fork)
    refusal = await team.deploy("stale", code=1, full=full)
    assert "Pull" in refusal and "--allow older:" in refusal
    assert "does not contain" in await team.deploy("stale", "--dry-run", full=full, branch="feature")
    assert "does not contain" in await team.deploy("stale", "--allow-older", full=full)


async def test_a_clone_may_rewrite_a_commit_that_it_has_deployed(team):
    clone = team.check_out("d", full=True)
    await team.shop("deploy")
    sh(clone, f"{COMMIT} reworded --amend")
    assert "does not contain" in await team.shop("deploy")


async def test_a_shallow_merge_may_contain_the_commit_that_runs(team):
    await team.deploy("b")
    merge = "git -c user.name=t -c user.email=t@test merge -q --no-ff -m merged d"
    sh(team.folder / "remote", f"git checkout -q --detach a; {merge}; git tag merged")
    assert "contain" not in await team.deploy("merged")


async def test_a_shallow_clone_that_cannot_tell_deploys_a_newer_commit(team):
    await team.deploy("d")
    team.commit("rebased", "twice", on="a")
    assert "ancestor" not in await team.deploy("twice")


async def test_gitlab_names_the_branch_in_a_variable(team, monkeypatch):
    await team.deploy("d")
    monkeypatch.setenv("CI_COMMIT_SHA", sh(team.check_out("a", branch=""), "git rev-parse HEAD").strip())
    monkeypatch.setenv("CI_COMMIT_BRANCH", "main")
    assert GUESS in await team.shop("deploy", 1)


async def test_the_module_stops_too_but_not_for_a_stack_file(team, module):
    await team.deploy("b")
    folder = team.check_out("a")

    async def deployed(mode, **more):
        request = Request([str(folder / "compose.yaml")], str(folder), "shop", stack_file=mode == "stack")
        given = {
            "desired": translate_project(load_project(request, Findings())).desired,
            "contents": {},
            "origin": to_json(origin(folder)),
        }
        return await module("swarm_stack", name="shop", mode=mode, definition={"x": 1}, wait=False, **given, **more)

    assert "--allow older:" in (await deployed("compose", check=True))["msg"]
    assert (await deployed("stack", check=True))["changed"]
    assert (await deployed("compose", allow_older=True))["changed"] and team.running() == "a"
