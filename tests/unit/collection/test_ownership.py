"""A stack belongs to one project, its volumes belong to it, and its history says what was deployed."""

import json
import re

import pytest

from swarm_agent.manager.releases.readiness import Readiness
from swarm_agent.model.objects import Secret, Service
from swarm_agent.model.stack.deployments import Deployment, DeploymentResult
from swarm_agent.model.volume.volumes import Volume
from swarm_client.api.answers import to_json
from swarm_client.compose.nodes import Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.translation import translate_project
from swarm_client.deploy.progress import FAILED, Status
from swarm_client.project.origin import read_checkout, read_origin
from swarm_client.resources import repositories
from tests.support.labkit import run

from .test_history import shop  # noqa: F401

COMMIT = "git add -A; git -c user.name=t -c user.email=t@test commit -qm"
WEB = "services: {web: {image: 'web:1'}}"
DATABASE = {"services": {"db": {"image": "db", "volumes": ["data:/data"]}}, "volumes": {"data": {"name": "pgdata"}}}


def sh(folder, script):
    return run(["sh", "-ec", script], cwd=folder).out


def repository(folder, remote="", files=None):
    """Two commits, so that a shallow clone lacks the first."""
    for name, text in (files or {"deploy/compose.yaml": WEB}).items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    sh(folder, f"git init -q; {COMMIT} {folder.name}; {COMMIT} second --allow-empty")
    sh(folder, f"git remote add origin {remote}" if remote else "true")
    return folder


def origin(folder, *files):
    project = load_project(
        Request([str(folder / name) for name in files or ["compose.yaml"]], str(folder), "s"), Findings()
    )
    return read_origin(project, translate_project(project).builds.values())


@pytest.mark.parametrize(
    ("remote", "script", "is_same"),
    [
        ("", "git clone -q a b", True),
        ("", "git clone -q --depth 1 file://$PWD/a b", True),
        ("", "git clone -q a b; git -C b remote set-url origin git@git.test:team/shop", True),
        ("git@git.test:team/shop.git", "git clone -q --depth 1 file://$PWD/a b", True),
        ("git@git.test:team/shop.git", "shallow https://ci:token@Git.test/team/shop/", True),
        ("git@git.test:team/shop.git", "shallow ssh://git@git.test:2222/team/shop.git", True),
        ("git@git.test:team/shop.git", "shallow work:team/shop", True),
        ("git@git.test:team/shop.git", "shallow git.test:me/shop; git -C b remote add up git.test:team/shop", True),
        ("git@git.test:team/shop.git", "git clone -q a b; git -C b remote set-url origin git.test:team/blog", False),
        ("git@git.test:team/shop.git", "other; git -C b remote add origin git@other.test:team/shop", False),
        ("git@ssh.dev.test:v3/team/it/shop", "shallow https://token@dev.test/team/it/_git/shop", True),
        ("ssh://git@git.test:7999/team/shop.git", "shallow https://ci:token@git.test/scm/team/shop.git", True),
        ("", "other", False),
        ("", "mkdir -p b/deploy", False),
        ("", "mkdir a/blog a/blog/deploy; ln -s a/blog b", False),
    ],
)
def test_which_clones_are_the_same_project(tmp_path, remote, script, is_same):
    first = origin(repository(tmp_path / "a", remote) / "deploy")
    shallow = f"(cd a; {COMMIT} third --allow-empty); git clone -q --depth 1 file://$PWD/a b"
    other = f"mkdir -p b/deploy; (cd b; git init -q; {COMMIT} other --allow-empty)"
    sh(tmp_path, f"shallow() {{ {shallow}; git -C b remote set-url origin $1; }}; other() {{ {other}; }}; {script}")
    second = read_checkout(str(tmp_path / "b" / "deploy"))
    assert repositories.is_same(second, [first]) == is_same and "token" not in str(second)


async def test_another_repository_needs_a_flag_also_after_down(shop, tmp_path, monkeypatch):  # noqa: F811
    monkeypatch.chdir(repository(tmp_path / "a", "git@git.test:team/a") / "deploy")
    await shop("deploy")
    monkeypatch.chdir(repository(tmp_path / "b", "git@git.test:team/b") / "deploy")
    for line in ("deploy", "deploy --dry-run", "down", "restart", "rollback"):
        output = await shop(line, 1)
        assert re.search(r"deploy in git\.test/team/a\b.* deploy in git\.test/team/b", output)
    await shop("down -p deploy")
    assert "--allow project:deploy" in await shop("deploy", code=1)
    await shop("deploy --take-over")
    await shop("deploy")
    monkeypatch.chdir(tmp_path / "a" / "deploy")
    await shop("deploy", code=1)
    await shop("deploy --take-over")  # it changes no service
    await shop("restart")


async def test_the_module_refuses_another_repository(upgraded, module, tmp_path):
    async def deployed(name, **more):
        folder = tmp_path / name / "deploy"
        found = translate_project(load_project(Request([str(folder / "compose.yaml")], str(folder), "s"), Findings()))
        given = {"desired": found.desired, "contents": {}, "origin": to_json(origin(folder)), "wait": False}
        return await module("swarm_stack", name="s", mode="compose", definition={"x": 1}, **given, **more)

    repository(tmp_path / "a"), repository(tmp_path / "b")
    assert (await deployed("a"))["files"] == ["compose.yaml"]
    assert "project:s" in (await deployed("b", check=True))["msg"]
    assert "failed" not in await deployed("b", take_over=True)
    assert "name is empty" in (await module("swarm_stack", name="", state="absent"))["msg"]


@pytest.mark.parametrize(
    ("script", "uncommitted"),
    [
        ("echo x > README; echo A=1 > deploy/app.env; echo other > deploy/key; touch src/a.log", None),
        ("echo x > src/main.py", "../src"),
        ("touch src/new.py", "../src"),
        ("rm src/main.py", "../src"),
        ("mkdir src/dist; touch src/dist/app.js", None),
        ("touch src/app.env", None),
        ("echo x > conf", "../conf"),
        ("git update-index --skip-worktree conf; git update-index --assume-unchanged src/main.py", None),
        ("git update-index --skip-worktree conf; echo x > conf", "../conf"),
        ("git update-index --assume-unchanged src/main.py; echo x > src/main.py", "../src"),
        ("echo '# x' >> Dockerfile", "../Dockerfile"),
        ("echo 'services: {}' > deploy/override.yaml", "override.yaml"),
    ],
)
def test_a_commit_is_clean_only_if_it_has_what_is_deployed(tmp_path, script, uncommitted):
    web = {
        "build": {"context": "../src", "dockerfile": "../Dockerfile"},
        "volumes": ["../conf:/conf:ro"],
        "env_file": ["app.env"],
        "secrets": ["key"],
    }
    files = {
        "deploy/compose.yaml": json.dumps({"services": {"web": web}, "secrets": {"key": {"file": "key"}}}),
        ".gitignore": "override.yaml\napp.env\nkey\ndist/\n*.log\n",
        "src/.dockerignore": "*.log",
        "deploy/app.env": "",
        **dict.fromkeys(["Dockerfile", "src/main.py", "conf", "deploy/key"], "FROM base\nCOPY main.py dist /app/"),
    }
    sh(repository(tmp_path, files=files), script)
    names = sorted(path.name for path in tmp_path.glob("deploy/*.yaml"))
    found = origin(tmp_path / "deploy", *names)
    assert found.files == [*names, "app.env"]
    assert found.uncommitted == ([uncommitted] if uncommitted else [])
    assert found.commit.endswith("-dirty") == bool(uncommitted)


async def test_the_plan_lists_its_files(shop):  # noqa: F811
    repository(shop.folder, files={"compose.yaml": WEB, ".gitignore": "*.override.yaml\n.env"})
    sh(shop.folder, "echo 'services: {}' > compose.override.yaml; touch .env")
    plan = await shop("deploy --dry-run --allow local:compose.override.yaml")
    assert "files: compose.yaml, compose.override.yaml, .env\n" in plan
    assert "-dirty (not as committed: compose.override.yaml)" in plan


def write(folder, document):
    (folder / "compose.yaml").write_text(json.dumps(document))


async def test_a_second_stack_gets_a_volume_only_on_purpose(shop):  # noqa: F811
    write(shop.folder, DATABASE)
    await shop("deploy")
    assert "volume pgdata belongs to stack shop." in await shop("deploy -p staging", code=1)
    assert shop.count(Service) == 1
    await shop.door.store.update(lambda tx: tx.create(Volume(id="v", name="pgdata", hostname="first")))
    write(shop.folder, {**DATABASE, "volumes": {"data": {"name": "pgdata", "external": True}}})
    assert "belongs to" not in await shop("deploy -p staging")
    shared = {**DATABASE["services"]["db"], "labels": {"swarm.volumes": "shared"}}
    write(shop.folder, {**DATABASE, "services": {"db": shared}})
    output = await shop("deploy -p third")
    assert "pgdata" in output and "both stacks" in output
    write(shop.folder, DATABASE)
    assert "belongs to" not in await shop("deploy")


async def test_a_volume_keeps_its_stack_without_services(shop):  # noqa: F811
    labels = {"com.docker.stack.namespace": "shop"}
    await shop.door.store.update(lambda tx: tx.create(Volume(id="v", name="pgdata", labels=labels)))
    write(shop.folder, DATABASE)
    assert re.search(r"volume pgdata .*stack shop\.", await shop("deploy -p staging", code=1))
    await shop("deploy")


async def test_a_service_of_another_stack_with_the_same_full_name_is_refused(shop):  # noqa: F811
    write(shop.folder, {"services": {"eu_web": {"image": "web"}}})
    await shop("deploy")
    write(shop.folder, {"services": {"web": {"image": "web"}}})
    assert re.search(r"service shop_eu_web .*stack shop\b", await shop("deploy -p shop_eu", code=1))


async def test_stacks_that_give_a_secret_one_name_each_have_their_own(shop):  # noqa: F811
    (shop.folder / "key").write_text("same")
    secrets = {"key": {"file": "key", "name": "key"}}
    write(shop.folder, {"services": {"web": {"image": "web", "secrets": ["key"]}}, "secrets": secrets})
    await shop("deploy")
    await shop("deploy -p staging")
    assert "no changes" in await shop("deploy") and shop.count(Secret) == 2


@pytest.mark.parametrize("variables", [{"GIT_DIR": ".git", "GIT_INDEX_FILE": ".git/index"}, {"GIT_DIR": "{}/.git"}])
def test_a_hook_of_git_sees_the_same_project(tmp_path, monkeypatch, variables):
    expected = origin(repository(tmp_path) / "deploy")
    for name, value in variables.items():
        monkeypatch.setenv(name, value.format(tmp_path))
    assert origin(tmp_path / "deploy") == expected


def test_a_work_tree_whose_repository_is_elsewhere_is_the_same_project(tmp_path, monkeypatch):
    expected = origin(repository(tmp_path / "a") / "deploy")
    (tmp_path / "a/.git").rename(tmp_path / "a.git")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("GIT_DIR", "a.git")
    monkeypatch.setenv("GIT_WORK_TREE", "a")
    assert origin(tmp_path / "a/deploy") == expected


async def test_the_reason_of_git_is_shown_if_it_refuses_a_repository(shop, monkeypatch):  # noqa: F811
    repository(shop.folder, files={"compose.yaml": WEB})
    await shop("deploy")
    monkeypatch.setenv("GIT_TEST_ASSUME_DIFFERENT_OWNER", "1")
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", "/dev/null")
    monkeypatch.setenv("GIT_CONFIG_NOSYSTEM", "1")
    refusal = await shop("deploy", code=1)
    assert "safe.directory" in refusal and "another name" not in refusal
    assert "safe.directory" in await shop("down", code=1)
    assert "safe.directory" in await shop("deploy -p new")


def test_an_inline_definition_comes_from_no_repository(tmp_path):
    project = load_project(
        Request([{"services": {"web": {"image": "web"}}}], str(repository(tmp_path)), "s"), Findings()
    )
    found = read_origin(project, [])
    assert not found.commit and not repositories.is_known(found.source)


async def test_a_stack_file_of_another_repository_gets_a_warning(shop, module, tmp_path, monkeypatch):  # noqa: F811
    monkeypatch.chdir(repository(tmp_path / "a") / "deploy")
    await shop("deploy")
    folder = repository(tmp_path / "b", files={"deploy/compose.yaml": "services: {blog: {image: blog}}"}) / "deploy"
    monkeypatch.chdir(folder)
    assert "prune" not in await shop("deploy", code=1)
    found = translate_project(
        load_project(Request([str(folder / "compose.yaml")], str(folder), "deploy", stack_file=True), Findings())
    )
    given = {"desired": found.desired, "contents": {}, "origin": to_json(origin(folder)), "wait": False}
    result = await module("swarm_stack", name="deploy", definition={"x": 1}, **given)
    assert result["changed"] and "stack deploy was deployed from" in str(result["warnings"])
    await shop("deploy", code=1)  # the stack still remembers the first repository


@pytest.mark.parametrize("undoing", ["failure", "rollback"])
async def test_a_take_over_that_is_undone_gives_the_stack_back(shop, tmp_path, monkeypatch, undoing):  # noqa: F811
    first = repository(tmp_path / "a", "git@git.test:team/a") / "deploy"
    second = repository(tmp_path / "b", files={"deploy/compose.yaml": WEB.replace("web:1", "web:2")}) / "deploy"
    monkeypatch.chdir(first)
    await shop("deploy")
    monkeypatch.chdir(second)
    if undoing == "failure":
        with monkeypatch.context() as patch:
            patch.setattr(Readiness, "compute_status", lambda *_: Status(FAILED, "it ended"))
            await shop("deploy --take-over", code=1)
    else:
        await shop("deploy --take-over")
        await shop("rollback --yes")
    assert "--allow project:deploy" in await shop("deploy --dry-run", code=1)
    monkeypatch.chdir(first)
    await shop("deploy")


async def test_a_stack_without_a_source_warns_about_an_unknown_commit(shop, tmp_path, monkeypatch):  # noqa: F811
    commit = origin(repository(tmp_path / "a") / "deploy").commit
    entry = Deployment(id="d", stack="deploy", number=1, commit=commit, result=DeploymentResult.SUCCEEDED)
    await shop.door.store.update(lambda tx: tx.create(entry))
    monkeypatch.chdir(tmp_path / "a/deploy")
    assert "another project" not in await shop("deploy --dry-run")
    monkeypatch.chdir(repository(tmp_path / "b") / "deploy")
    assert re.search(rf"commit {commit}.*another project", await shop("deploy --dry-run"))


@pytest.mark.parametrize(("is_down", "line", "code"), [(True, "", 1), (True, "-p store", 0), (False, "", 0)])
async def test_a_renamed_folder_does_not_start_empty_unasked(shop, monkeypatch, is_down, line, code):  # noqa: F811
    shop.write(1, volumes=["a:/data"])
    sh(shop.folder, f"git init -q; {COMMIT} first")
    await shop("deploy")
    volume = Volume(id="a", name="shop_a", labels={"com.docker.stack.namespace": "shop"})
    await shop.door.store.update(lambda tx: tx.find(Volume, volume="shop_a") or tx.create(volume))
    if is_down:
        await shop("down --yes")
    renamed = shop.folder.rename(shop.folder.with_name("store"))
    monkeypatch.chdir(renamed)
    assert ("add `name: shop`" in await shop(f"deploy --dry-run {line}", code=code)) == bool(code)
