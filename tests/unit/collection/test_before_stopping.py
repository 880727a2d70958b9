"""What a deployment makes sure of before it replaces anything, and when it runs a job again."""

from dataclasses import replace

import pytest
from msgspec.structs import replace as changed

from swarm_agent.model.objects import Node, Service, Task, TaskStatus
from swarm_agent.model.specs import Platform
from swarm_agent.model.states import TaskState
from swarm_agent.model.volume.volumes import Volume, VolumeState
from swarm_client.compose.nodes import ComposeError
from swarm_client.deploy.changes import Repeat
from swarm_client.deploy.desired import Desired, Options
from swarm_client.deploy.plan.planning import make_plan
from swarm_client.deploy.state import Image
from tests.support.findings import refusals_of
from tests.unit.api.kit import HttpEngine, make_node

from .test_deploy_plan import EMPTY, deployed, planned
from .test_history import shop  # noqa: F401
from .test_stack_volumes import translated, using

ARCHITECTURES = {"web:1": "amd64", "web:2": "amd64", "web:arm": "arm64", "web:broken": "amd64"}
MIGRATED = {
    "db": using("data"),
    "migrate": {"depends_on": ["db"]},
    "web": {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}},
    "nightly": {"deploy": {"mode": "replicated-job", "labels": {"swarm.job.cron": "@daily"}}},
}


@pytest.fixture
async def pulled(upgraded, monkeypatch):
    """The engine has no image, and its registry has those of ARCHITECTURES. Returns the list of its pulls."""
    pulls, answer = [], HttpEngine._answer

    async def with_registry(engine, request, path):
        if path.startswith("/distribution/"):
            name = path.removeprefix("/distribution/").removesuffix("/json").partition("@")[0]
            if name not in ARCHITECTURES:
                raise LookupError("manifest unknown")
            platform = {"os": "linux", "architecture": ARCHITECTURES[name]}
            return {"Descriptor": {"digest": f"sha256:{name.encode().hex():0>64}"}, "Platforms": [platform]}
        if path == "/images/create":
            pulls.append(request.query["fromImage"].partition("@")[0])
            return {"error": "unknown blob"} if pulls[-1] == "web:broken" else {}
        if path.startswith("/images/"):
            raise LookupError("no such image")
        return await answer(engine, request, path)

    def describe(tx):
        [node] = tx.all(Node)
        tx.update(
            changed(node, description=changed(node.description, platform=Platform(architecture="x86_64", os="linux")))
        )

    monkeypatch.setattr(HttpEngine, "_answer", with_registry)
    await upgraded.store.update(describe)
    return pulls


@pytest.mark.parametrize(
    ("tag", "more", "cause"),
    [
        ("typo", {}, "its registry does not provide it (manifest unknown)"),
        ("arm", {}, "web:arm is for linux/arm64, but"),
        ("arm", {"platform": "linux/amd64"}, "web:arm is for linux/arm64, but"),
        (1, {"platform": "linux/arm64"}, "web:1 is for linux/arm64, but"),
        ("broken", {}, "unknown blob"),
    ],
)
async def test_an_image_that_cannot_run_changes_nothing(shop, pulled, tag, more, cause):  # noqa: F811
    await shop.deploy(1, volumes=["a:/data"])
    before = shop.door.store.view().all(Service)
    shop.write(tag, volumes=["a:/data"], **more)
    output = await shop("deploy", code=1)
    assert cause in output and "Hosts may run" not in output
    assert shop.door.store.view().all(Service) == before and await shop.history("Result") == ["succeeded"]


async def test_only_a_service_that_stops_first_waits_for_a_pull(shop, pulled):  # noqa: F811
    scratch = {"labels": {"swarm.volumes.scratch": "all"}}
    await shop.deploy(1, **scratch)
    await shop.deploy(2, **scratch)
    assert pulled == []
    shop.write(1, volumes=["a:/data"], **scratch)
    await shop("deploy --dry-run")
    assert pulled == []
    await shop("deploy")
    assert pulled == ["web:1"]


async def test_a_job_runs_again_after_a_restore_but_not_after_a_move(shop):  # noqa: F811
    async def after(**fields):
        await shop.door.store.update(lambda tx: tx.update(changed(tx.get(Volume, "v"), **fields)))
        return await shop("deploy")

    await shop.deploy(1, {"migrate": {"image": "web:1", "deploy": {"mode": "replicated-job"}}}, volumes=["a:/data"])
    await shop.door.store.update(lambda tx: tx.create(Volume(id="v", name="shop_a")))
    assert "no changes" in await after(generation=1)
    assert "no changes" in await after(generation=2, descends_from=1)
    assert "~ service shop_migrate (run again" in await after(generation=4, descends_from=3)
    assert "no changes" in await after(generation=5)
    assert "~ service shop_migrate (run again" in await after(generation=6, descends_from=0)
    assert shop.spec("migrate").task_template.force_update == 2


def test_a_job_runs_again_for_another_volume_and_a_scheduled_one_waits_for_its_time():
    plan = planned({**MIGRATED, "db": using("more")}, deployed(MIGRATED))
    assert {short: it.repeat for short, it in plan.services.items()} == {"db": None, "migrate": Repeat.NEW_DATA}
    restored = {"Name": "s_data", "Hostname": "host2", "Services": ["s_db"], "DataGeneration": 2}
    assert list(planned(MIGRATED, replace(deployed(MIGRATED), volumes=[restored])).services) == ["migrate"]


@pytest.mark.parametrize("text", ["", "\n", " \r\n"])
async def test_an_emptied_secret_needs_a_flag(shop, text):  # noqa: F811
    await shop.deploy(1)
    (shop.folder / "key").write_text(text)
    refusal = await shop("deploy", code=1)
    assert "secret shop_key_v1" in refusal and "--allow empty:" in refusal and shop.key() == "key 1"
    await shop("deploy --allow-empty")
    assert "no changes" in await shop("deploy")


@pytest.mark.parametrize("text", ["", "\n"])
async def test_an_emptied_env_file_needs_a_flag(shop, text):  # noqa: F811
    (shop.folder / "a.env").write_text("A=hidden")
    await shop.deploy(1, env_file="a.env")
    (shop.folder / "a.env").write_text(text)
    refusal = await shop("deploy", code=1)
    assert "a.env is empty" in refusal and "lose A." in refusal and "--allow empty:" in refusal
    await shop("deploy --allow-empty")
    await shop.deploy(1, env_file="a.env", command="other")


@pytest.mark.parametrize(
    ("context", "files", "cause"),
    [
        (".", {}, "theme is a submodule"),
        ("theme", {}, "theme is a submodule"),
        (".", {"theme/a.png": f"version https://git-lfs.github.com/spec/v1\noid sha256:{0:064}\nsize 9\n"}, "Git LFS"),
        (".", {"theme/style.css": "x"}, ""),
        (".", {".dockerignore": "theme"}, ""),
    ],
)
def test_a_build_without_its_files_does_not_replace_a_deployed_one(tmp_path, context, files, cause):
    (tmp_path / "theme").mkdir()
    for name, text in {".gitmodules": '[submodule "t"]\n\tpath = theme\n', **files}.items():
        (tmp_path / name).write_text(text)
    build = {"context": str(tmp_path / context), "dockerfile_inline": "FROM base"}
    desired = Desired("s", contents={}, **translated({"a": {"build": build}}))

    def plan(state):
        return make_plan(desired, replace(state, images={"a": Image("", folders=[])}), Options())

    running = deployed({"a": {}})
    assert [cause in text for text in refusals_of(plan(running))] == ([True] if cause else [])
    assert not refusals_of(plan(running), allow_empty=True) and not refusals_of(plan(EMPTY))
    assert [cause in it.fact for it in plan(EMPTY).findings] == ([True] if cause else [])


def test_a_missing_dockerfile_names_its_unfetched_submodule(tmp_path):
    (tmp_path / "api").mkdir()
    (tmp_path / ".gitmodules").write_text('[submodule "api"]\n\tpath = api\n')
    with pytest.raises(ComposeError, match="git submodule update"):
        translated({"a": {"build": str(tmp_path / "api")}})


@pytest.mark.parametrize(
    ("host", "state", "runs", "refusal"),
    [
        ("two", "ready", True, "volume far is on two, but volume shop_b is on one"),
        ("two", "ready", False, "`swarm volume move far one`"),
        ("one", "down", True, "volume far is on one, which is down"),
        ("one", "down", False, ""),
    ],
)
async def test_a_new_volume_that_no_task_can_have_changes_nothing(shop, host, state, runs, refusal):  # noqa: F811
    await shop.deploy(1, volumes=["a:/a", "b:/b"])

    def create(tx):
        for name in ("one", "two"):
            tx.create(make_node(name, name, state=state))
        for name, owner in (("shop_a", "one"), ("shop_b", "one"), ("far", host)):
            tx.create(Volume(id=name, name=name, node_id=owner, hostname=owner, state=VolumeState.ARRIVING))
        if runs:
            status, service = TaskStatus(state=TaskState.RUNNING), tx.by_name(Service, "shop_web")
            task = Task(id="t", service_id=service.id, slot=1, desired_state=TaskState.RUNNING, status=status)
            tx.create(changed(task, labels=service.spec.labels, service_labels=service.spec.labels))

    await shop.door.store.update(create)
    file, before = shop.folder / "compose.yaml", shop.spec()
    file.write_text(file.read_text().replace('"a": null', '"a": {"name": "far"}'))
    assert refusal in await shop("deploy", code=1 if refusal else 0)
    assert (shop.spec() == before) == bool(refusal)
