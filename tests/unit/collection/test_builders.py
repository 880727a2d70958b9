"""Builds on this machine and on a chosen host, with real engines of both image stores. No task runs here."""

import asyncio
import base64
import dataclasses
import gzip
import json
import os
import random
import re
import shutil
import subprocess
import sys
import time

import pytest

from swarm_agent.images.archive import EngineArchive
from swarm_agent.images.sharing import ImageSharing
from swarm_agent.images.upkeep import ImageUpkeep
from swarm_agent.model import limits
from swarm_agent.model.objects import Service, Task
from swarm_agent.model.volume.project_folders import folder_images
from swarm_agent.worker.content import ContentCopies
from swarm_agent.worker.engine_calls import Engine
from swarm_agent.worker.merged_folders import MergedFolders
from swarm_agent.worker.trees import Tree
from swarm_cli.main import main
from swarm_cli.project import deploy as deploy_verb
from swarm_client.compose.build_context import Context
from swarm_client.deploy import reading
from swarm_client.deploy.image import images
from swarm_client.project.builder import LocalEngine
from swarm_client.project.building import Building
from tests.support import private_engine, programs
from tests.support.buildx import configure_buildx
from tests.support.debian_files import archive_of
from tests.support.engine_choice import choose_engine
from tests.support.labkit import ROOT
from tests.support.waiting import until
from tests.unit.api.keyed_kit import API, open_keyed, service
from tests.unit.api.kit import NODE_ID, make_node, open_door

pytestmark = pytest.mark.skipif(bool(private_engine.missing()), reason=private_engine.missing())
STORES = ("classic", "containerd")
BULK = 300_000  # bytes of a layer that no compression shrinks


@pytest.fixture(scope="module")
def engines():
    started = {}

    def engine(store, role):
        if store == "containerd" and not choose_engine().has_both_stores:
            pytest.skip("this engine has no complete containerd image store")
        if role in started and started[role].store != store:  # so at most three engines run
            started.pop(role).close()
        if role not in started:
            started[role] = new = private_engine.PrivateEngine(store)
            new.start("--bridge=none")
        return started[role]

    yield engine
    for engine in started.values():
        engine.close()


def forget_images(engine):
    engine.docker("image", "prune", "--all", "--force")


@pytest.fixture
def stores():
    return "classic", "classic"


@pytest.fixture
def laptop(engines, stores, monkeypatch):
    engine = engines(stores[0], "laptop")
    forget_images(engine)
    monkeypatch.setenv("SWARM_LOCAL_ENGINE", f"unix://{engine.socket}")
    return engine


@pytest.fixture
def manager(engines, stores):
    engine = engines(stores[1], "manager")
    forget_images(engine)
    return engine


@pytest.fixture
async def door(manager, tmp_path):
    async with open_door(tmp_path, manager.socket) as door:
        (tmp_path / "images/layers").mkdir(parents=True)
        sharing = ImageSharing(tmp_path / "images", door.engine, None, None, None, 0)
        door.node.image_upkeep = ImageUpkeep(sharing, 0, lambda _report: None)
        door.node.engines[NODE_ID] = manager.socket
        yield door
        await door.node.image_upkeep.stop()


@pytest.fixture
def project(tmp_path, monkeypatch):
    folder = tmp_path / "shop"
    (folder / "app").mkdir(parents=True)
    (folder / "compose.yaml").write_text("services: {web: {build: app, command: [x]}}")
    (folder / "app/Dockerfile").write_text("FROM scratch\nCOPY bulk /\nCOPY line /\n")
    (folder / "app/bulk").write_bytes(random.Random(1).randbytes(BULK))
    (folder / "app/line").write_text("one")
    monkeypatch.chdir(folder)
    for name, value in configure_buildx(tmp_path).items():
        monkeypatch.setenv(name, value)
    return folder


@pytest.fixture
def deploy(upgraded, project, capsys, monkeypatch):
    options = deploy_verb.assemble_options
    monkeypatch.setattr(
        deploy_verb, "assemble_options", lambda *given: dataclasses.replace(options(*given), wait=False)
    )

    async def run(*arguments, code=0):
        found = await asyncio.to_thread(main, ["deploy", "--host", f"unix://{upgraded.path}", *arguments])
        output = "".join(capsys.readouterr())
        assert found == code, output
        return output

    return run


async def run_module(door, project, *arguments, **options):
    stack = {"name": "shop", "file": str(project / "compose.yaml"), "mode": "compose", "socket": str(door.path)}
    task, playbook = {"swarm.cluster.swarm_stack": stack | options}, project.with_name("play.yml")
    playbook.write_text(json.dumps([{"hosts": "localhost", "gather_facts": False, "tasks": [task]}]))
    command = [sys.executable, "-m", "ansible", "playbook", *arguments, "-i", ",", playbook]
    return await asyncio.to_thread(subprocess.run, command, cwd=ROOT, input="", capture_output=True, text=True)


def listed(engine):
    return sorted(engine.docker("images", "--format={{.Repository}}:{{.Tag}}@{{.ID}}").split())


def sent(output):
    (number, unit), *others = re.findall(r"Sent ([0-9.]+) ?([kM]?)B", output)
    assert not others
    return float(number) * {"": 1, "k": 1e3, "M": 1e6}[unit]


async def image_of(door, name="shop_web"):
    return (await door.call("GET", f"/services/{name}"))[1]["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"]


def file_in(engine, image, path, folder):
    container = engine.docker("create", image.partition("@")[2], "x")
    engine.docker("cp", f"{container}:{path}", str(folder / "copied"))
    engine.docker("rm", container)
    return (folder / "copied").read_bytes()


@pytest.mark.parametrize("stores", [(one, other) for one in STORES for other in STORES], ids="-".join)
async def test_only_new_layers_are_sent(deploy, door, project, laptop, manager, tmp_path, monkeypatch):
    assert sent(await deploy("--builder", "local")) > BULK
    (project / "app/line").write_text("two")
    assert sent(await deploy("--builder", "local")) < 5000
    image = await image_of(door)
    assert file_in(manager, image, "/line", tmp_path) == b"two"
    assert file_in(manager, image, "/bulk", tmp_path) == (project / "app/bulk").read_bytes()
    assert all(tag.startswith("swarm-build/shop:") for tag in listed(manager))
    contents, _layers = EngineArchive(manager.socket).layers(image.partition("@")[2], tmp_path / "images")
    assert len(contents.layers) == 2  # as a spare needs it

    monkeypatch.setenv("SWARM_LOCAL_ENGINE", "unix:///no/engine")
    assert "no changes" in await deploy("--builder", "local")
    assert "no changes" in await deploy()


@pytest.mark.parametrize("stores", [(it, it) for it in STORES], ids="-".join)
async def test_a_manager_takes_layers_and_builds_from_other_hosts(
    deploy, door, project, laptop, manager, engines, stores, tmp_path
):
    await deploy("--builder", "local")
    other = engines(stores[1], "other")
    manager.docker("save", "-o", str(tmp_path / "moved"), (await image_of(door)).partition("@")[0])
    other.docker("load", "-i", str(tmp_path / "moved"))
    forget_images(manager)
    door.node.engines["other"] = other.socket
    await door.store.update(lambda tx: tx.create(make_node("other", "host2")))
    assert "no changes" in await deploy("--builder", "local")
    (project / "app/line").write_text("two")
    assert sent(await deploy("--builder", "local")) < 5000
    assert len(file_in(manager, await image_of(door), "/bulk", tmp_path)) == BULK


async def test_no_build_takes_the_named_image_and_no_other(deploy, door, project, laptop, manager, tmp_path):
    await deploy()
    assert "no image shop-web:latest" in await deploy("--no-build", code=1)
    (project / "app/line").write_text("tested")
    laptop.docker("build", "-t", "shop-web", "app")
    assert "warning" not in await deploy("--no-build")
    assert file_in(manager, await image_of(door), "/line", tmp_path) == b"tested"

    (project / "app/line").write_text("later")
    os.utime(project / "app/line", (time.time() + 5,) * 2)
    output = await deploy("--no-build")
    assert "no changes" in output and f"older than {project}/app/line" in output
    await deploy()
    assert file_in(manager, await image_of(door), "/line", tmp_path) == b"later"


async def test_an_image_of_the_hosts_owner_keeps_a_tag_when_a_build_takes_its_name(deploy, project, manager, tmp_path):
    manager.docker("build", "-t", "shop-web", "app")
    for line in ("two", "three"):
        (project / "app/line").write_text(line)
        await deploy()
    [kept] = [tag for tag in listed(manager) if "before-swarm" in tag]
    assert file_in(manager, kept, "/line", tmp_path) == b"one"


async def test_a_base_of_the_project_is_built_here_but_not_sent_again(deploy, door, project, laptop):
    (project / "compose.yaml").write_text(
        "services: {web: {build: app, command: [x]}, child: {build: child, command: [x]}}"
    )
    (project / "child").mkdir()
    (project / "child/Dockerfile").write_text("FROM shop-web\nENV A=1\n")
    await deploy("--builder", "local")
    before = await image_of(door)
    forget_images(laptop)
    (project / "child/Dockerfile").write_text("FROM shop-web\nENV A=2\n")
    assert "Building shop-web" not in await deploy("--builder", "local")
    assert await image_of(door) == before


@pytest.mark.parametrize("builder", ["", "local"])
async def test_no_image_is_built_on_another_stacks_base_of_the_same_name(
    deploy, door, project, laptop, manager, tmp_path, monkeypatch, builder
):
    engine, arguments = (laptop, ["--builder", builder]) if builder else (manager, [])
    (project / "compose.yaml").write_text(
        "services: {web: {build: app, image: base, command: [x]}, child: {build: child, command: [x]}}"
    )
    (project / "child").mkdir()
    (project / "child/Dockerfile").write_text("FROM base\nENV A=1\n")
    theirs = engine.docker("build", "-q", "app")
    (project / "app/line").write_text("ours")
    build_command = images.build_command

    def take_the_name(recipe, *rest):
        if recipe["bases"]:
            engine.docker("tag", theirs, "base")
        return build_command(recipe, *rest)

    with monkeypatch.context() as patch:
        patch.setattr("swarm_client.project.builder.build_command", take_the_name)
        patch.setattr(images, "build_command", build_command if builder else take_the_name)
        assert "took the name base" in await deploy(*arguments, code=1)
    assert engine.docker("image", "inspect", "--format={{.Id}}", "base") == theirs
    await deploy(*arguments)
    assert file_in(manager, await image_of(door, "shop_child"), "/line", tmp_path) == b"ours"


async def test_a_preview_shares_no_cache_mount_with_production(upgraded, deploy, project, manager, tmp_path):
    shutil.copy(archive_of("busybox", "busybox", ["bin/busybox"], []), project / "app/busybox.tar")
    (project / "app/Dockerfile").write_text(
        'FROM scratch\nADD busybox.tar /\nSHELL ["/bin/busybox", "sh", "-c"]\nCOPY line /\n'
        'RUN --mount=type=cache,target=/cache read x </line; echo "$x" >/cache/"$x"; echo /cache/* >/seen\n'
    )
    (project / "compose.yaml").write_text("services: {web: {build: {context: app, network: none}, command: [x]}}")
    set_up = ["preview", "set", "shop", "--domain", "preview.test", "--host", f"unix://{upgraded.path}"]
    assert await asyncio.to_thread(main, set_up) == 0
    for line, arguments in (("branch", ["--preview", "a"]), ("main", [])):
        (project / "app/line").write_text(line)
        await deploy(*arguments)
    assert file_in(manager, await image_of(upgraded), "/seen", tmp_path) == b"/cache/main\n"


async def test_the_volumes_of_a_build_are_kept_although_no_host_answers(upgraded, deploy, project, laptop, monkeypatch):
    monkeypatch.setattr(reading, "list_image_hosts", lambda _client, _image: [])
    (project / "app/Dockerfile").write_text("FROM scratch\nCOPY line /\nVOLUME /data\n")
    assert "cannot read the image" not in await deploy("--builder=local")
    _status, web = await upgraded.call("GET", "/services/shop_web")
    assert [mount["Target"] for mount in web["Spec"]["TaskTemplate"]["ContainerSpec"]["Mounts"]] == ["/data"]


async def test_a_folder_is_sent_without_an_engine(upgraded, deploy, project, manager, tmp_path, monkeypatch):
    monkeypatch.setenv("SWARM_LOCAL_ENGINE", "unix:///no/engine")
    manager.load_image()
    (project / "app/bulk").write_bytes(bytes(2 << 20))  # too large for a config
    (project / "compose.yaml").write_text("services: {web: {image: 'localhost/tiny:1', volumes: ['./app:/app:ro']}}")
    await deploy("--builder", "local")
    (mount,) = (await upgraded.call("GET", "/services/shop_web"))[1]["Spec"]["TaskTemplate"]["ContainerSpec"]["Mounts"]
    assert file_in(manager, mount["Source"], "/content/line", tmp_path) == b"one"


@pytest.mark.parametrize("stores", [(store, store) for store in STORES], ids=STORES)
async def test_only_changed_files_of_a_folder_are_sent_and_merged(upgraded, deploy, project, manager, monkeypatch):
    manager.load_image("localhost/tiny")
    (project / "compose.yaml").write_text("services: {web: {image: localhost/tiny, volumes: ['./app:/app']}}")
    monkeypatch.setattr("swarm_client.compose.content.MANY_FILES", 1)
    monkeypatch.setattr("swarm_client.project.folder_layers.MOST_LAYERS", 3)
    manager.docker("volume", "create", "shop.app")
    volume, app = Tree(manager.folder / "data/volumes/shop.app/_data"), Tree(project / "app")

    async def fetch(source):
        return source.partition("@")[2]

    async def deploy_edit(script):
        await asyncio.to_thread(subprocess.run, ["sh", "-ec", script], cwd=app.root, check=True, umask=0o22)
        size = sent(await deploy())
        task = Task(id="t", spec=upgraded.store.view().all(Service)[0].spec.task_template)
        async with Engine(str(manager.socket)) as engine:
            copies, (image,) = ContentCopies(engine, list, fetch), folder_images(task.spec)
            await MergedFolders(engine, copies).stage(task, fetch)
            assert not await copies.has(task, image)
            await MergedFolders(engine, copies).bring(task)
            async with copies.untouched(task, image) as copy:  # as for content, and on an older agent
                assert Tree(copy).listing() == volume.listing() == app.listing()
            await copies.release()
        return size

    first = "mkdir -p d/e old/in; touch d/e/f d/g old/in/f; ln line same; chmod 700 d; chmod -R g-w ."
    assert await deploy_edit(first) > BULK
    assert await deploy_edit("echo 2 > d/e/f; rm -r old line; ln -s bulk 'ü %41'") < 3000
    assert await deploy_edit("mkdir old; chmod +x d/g") < 3000
    assert await deploy_edit("rm ü*") < 3000  # one layer replaces the last two
    assert manager.docker("ps", "-aq") == ""


async def test_the_module_adds_a_layer_to_a_folders_image(upgraded, deploy, project, manager, tmp_path):
    manager.load_image("localhost/tiny")
    (project / "app/bulk").write_bytes(bytes(2 << 20))
    (project / "compose.yaml").write_text("services: {web: {image: localhost/tiny, volumes: ['./app:/app:ro']}}")
    await deploy()
    (project / "app/line").write_text("two")
    done = await run_module(upgraded, project, wait=False)
    assert done.returncode == 0, done.stdout + done.stderr
    (image,) = folder_images(upgraded.store.view().all(Service)[0].spec.task_template)
    assert list(json.loads(file_in(manager, image, "/listings/1.json", tmp_path))["Files"]) == ["line"]


async def test_the_rollout_does_not_wait_for_the_note_of_a_build(deploy, door, monkeypatch):
    noted = []

    async def note_late(note):
        await until(lambda: door.store.view().all(Service))
        noted.append(note.stack)

    monkeypatch.setattr(door.node.image_upkeep, "note", note_late)
    await deploy()
    assert noted == ["shop"]


async def test_the_classic_builder_builds_only_what_it_understands(deploy, door, project, laptop, manager, monkeypatch):
    monkeypatch.setenv("DOCKER_BUILDKIT", "0")
    (project / "app/.dockerignore").write_text("Dockerfile\nbulk\n")
    (project / "app/Dockerfile").write_text("FROM localhost/tiny:1\nCOPY . /www\n")
    manager.load_image()
    await deploy()
    assert manager.docker("run", "--rm", "shop-web", "ls", "-A", "/www") == "line"
    (project / "app/.dockerignore").write_text("bulk\nlogs\n!**/.keep\n")
    (project / "app/logs").mkdir()
    (project / "app/logs/.keep").touch()
    for target, deploy_link in (("/a", deploy), ("/b", deploy), ("/c", lambda: run_module(door, project, wait=False))):
        (project / "app/link").unlink(missing_ok=True)
        (project / "app/link").symlink_to(target)
        await deploy_link()
        shown = manager.docker("run", "--rm", "shop-web", "sh", "-c", "stat -c%N /www/link; ls -A /www/logs")
        assert shown.replace("'", "").split()[-2:] == [target, ".keep"]
    before = listed(manager)
    (project / "app/Dockerfile").write_text("FROM localhost/tiny:1\nRUN <<EOT\ntouch /built\nEOT\n")
    assert "heredoc in line 2" in await deploy(code=1)
    assert "heredoc in line 2" in await deploy("--builder=local", code=1)
    assert "heredoc in line 2" in (await run_module(door, project)).stdout
    assert listed(manager) == before


async def test_the_cli_of_debian_12_uses_its_own_buildkit_where_needed(deploy, project, manager, monkeypatch):
    monkeypatch.setenv("PATH", "/usr/bin", prepend=os.pathsep)
    monkeypatch.delenv("DOCKER_BUILDKIT")
    if "version 20.10" not in manager.docker("--version"):
        pytest.skip("this machine has a newer docker CLI")
    manager.load_image()
    (project / "app/Dockerfile").write_text("FROM localhost/tiny:1\nCOPY --chmod=750 line /\n")
    await deploy()
    assert manager.docker("run", "--rm", "shop-web", "stat", "-c%a", "/line") == "750"
    (project / "app/Dockerfile").write_text("FROM localhost/tiny:1\nCOPY <<EOT /text\nenv A=1\nEOT\n")
    if manager.choice.version == (20, 10):  # the engine's BuildKit reads the Dockerfile
        assert "unknown instruction: EOT" in await deploy(code=1)
    else:
        await deploy()
        assert manager.docker("run", "--rm", "shop-web", "cat", "/text") == "env A=1"


async def test_buildx_sends_only_the_changed_files(deploy, project, monkeypatch):
    outputs, build_image = [], Building.build_image
    monkeypatch.setattr(Building, "build_image", lambda *given: outputs.append(build_image(*given)))
    await deploy()
    (project / "app/line").write_text("two")
    await deploy()
    assert set(re.findall(r"transferring context: [\d.]+(\w?B)", outputs[1])) == {"B"}


async def test_a_chosen_host_builds(deploy, door, laptop, manager, tmp_path):
    door.node.engines["other"] = laptop.socket
    await door.store.update(lambda tx: tx.create(make_node("other", "host2")))
    refusal = await deploy("--builder", "host9", code=1)
    assert "cannot build" in refusal and "host host9" in refusal
    await deploy("--builder", "host2")
    assert file_in(laptop, await image_of(door), "/line", tmp_path) == b"one"
    assert manager.docker("images", "-q") == ""
    assert "no changes" in await deploy()


@pytest.mark.parametrize("arguments", [["--builder", ""], ["--no-build", "--builder", "host2"]])
async def test_a_builder_that_means_nothing_is_refused(deploy, arguments):
    assert "error: --" in await deploy(*arguments, code=1)


async def test_all_layers_are_sent_if_the_manager_cannot_read_its_own(deploy, project, laptop, monkeypatch):
    def unreadable(*_arguments):
        raise OSError("a layer is missing")

    await deploy("--builder", "local")
    (project / "app/line").write_text("two")
    monkeypatch.setattr(EngineArchive, "layers", unreadable)
    assert sent(await deploy("--builder", "local")) > BULK


async def test_an_upload_over_the_limit_is_refused(deploy, project, laptop, manager, monkeypatch):
    for size, limit in ((BULK, 1000), (50 * BULK, 10 * BULK)):  # as it is sent, and unpacked
        monkeypatch.setattr(limits, "UPLOAD", dataclasses.replace(limits.UPLOAD, most=limit))
        (project / "app/zeros").write_bytes(bytes(size))
        assert "but the limit is" in await deploy("--builder", "local", code=1)
        (project / "app/Dockerfile").write_text("FROM scratch\nCOPY zeros /\n")
    assert listed(manager) == []


@pytest.mark.parametrize(
    ("variables", "engine"),
    [
        ({}, "unix:///var/run/docker.sock"),
        ({"DOCKER_HOST": "tcp://docker:2375"}, "tcp://docker:2375"),
        ({"DOCKER_HOST": "ssh://root@host2"}, "unix:///var/run/docker.sock"),
        ({"DOCKER_HOST": "tcp://manager:2375"}, "unix:///var/run/docker.sock"),
        ({"DOCKER_HOST": "ssh://root@host2", "SWARM_LOCAL_ENGINE": "unix:///own"}, "unix:///own"),
    ],
)
def test_the_cluster_is_not_the_local_engine(project, variables, engine, monkeypatch):
    for name in ("DOCKER_HOST", "DOCKER_CONTEXT", "SWARM_LOCAL_ENGINE"):
        monkeypatch.delenv(name, raising=False)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    command = ["docker", "context", "inspect", "--format={{.Endpoints.docker.Host}}"]  # it contacts no engine
    assert (
        subprocess.check_output(command, env=LocalEngine(["tcp://manager:2375"])._find_environment(), text=True).strip()
        == engine
    )


def test_two_clones_of_a_commit_have_one_build(project, tmp_path):
    def git(folder, *arguments):
        subprocess.run(["git", "-c", "user.name=u", "-c", "user.email=u@test", *arguments], cwd=folder, check=True)

    def digest(name):
        return Context(str(tmp_path / name), "Dockerfile", b"", []).compute_digest()

    for arguments in (["init"], ["add", "."], ["commit", "-m", "first"]):
        git(project, *arguments)
    for name in ("one", "two"):
        git(tmp_path, "clone", "--depth=1", f"file://{project}", name)
    assert digest("one") == digest("two")
    git(tmp_path / "two", "tag", "v1")
    assert digest("one") != digest("two")


def test_the_umask_002_is_no_change_but_other_modes_are(tmp_path):
    def digest(folder_mode, file_mode):
        (tmp_path / "app").chmod(folder_mode)
        (tmp_path / "app/run").chmod(file_mode)
        return Context(str(tmp_path), "Dockerfile", b"", []).compute_digest()

    (tmp_path / "app").mkdir()
    (tmp_path / "app/run").write_text("x")
    assert digest(0o755, 0o644) == digest(0o775, 0o664)
    assert len({digest(0o755, mode) for mode in (0o644, 0o755, 0o600, 0o666, 0o4755)}) == 5


# --- with an access key ----------------------------------------------------------------------------------------------


@pytest.fixture
async def keyed(deploy, swarm, manager):
    """The stack blog2 runs the project's build."""
    await deploy("--project-name", "blog2")
    async with open_keyed(swarm) as keyed:
        swarm.node.engines[NODE_ID] = manager.socket
        yield keyed


async def put(keyed, configuration, layers=(), query="stack=shop&tag=t"):
    packed = [gzip.compress(layer) for layer in layers]
    head = {"Configuration": base64.b64encode(configuration.encode()).decode(), "Sizes": list(map(len, packed))}
    body = b"".join([json.dumps(head).encode(), b"\n", *packed])
    answer = await keyed.raw(
        f"PUT {API}/images/uploads?{query} HTTP/1.1\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body
    )
    return int(answer[9:12])


async def test_a_key_gets_no_layer_of_another_stack(keyed, manager):
    layers = json.loads(manager.docker("inspect", "--format={{json .RootFS.Layers}}", "blog2-web"))
    asked = {"Stack": "shop", "Layers": layers}
    assert await keyed.admin.call("POST", f"{API}/images/layers", asked) == (200, {"Present": 2})
    assert await keyed.call("POST", f"{API}/images/layers", asked) == (200, {"Present": 0})
    assert (await keyed.call("POST", f"{API}/images/layers", {**asked, "Stack": "blog2"}))[0] == 403
    for stack, status in (("shop", 200), ("blog2", 403)):
        assert (await keyed.call("GET", f"{API}/images/folder-base?stack={stack}&folder=app"))[0] == status
    theirs = json.dumps({"type": "layers", "diff_ids": layers})
    assert await put(keyed, f'{{"os":"linux","rootfs":{theirs}}}') == 409
    assert await put(keyed, f'{{"os":"linux","rootfs":{theirs}}}', [bytes(1024), bytes(2048)]) == 400
    assert await put(keyed, f'{{"os":"linux","rootfs":{{}},"RootFS":{theirs}}}') == 400
    for malformed in ("[]", "{", '{"rootfs":{"diff_ids":["../x"]}}', '{"rootfs":{"diff_ids":7}}', "[" * 100_000):
        assert await put(keyed, malformed) == 400
    assert await put(keyed, "", [bytes(1024)], "stack=shop&tag=a/b") == 400
    assert await put(keyed, "", [bytes(1024)], "stack=blog2&tag=t") == 403
    assert manager.docker("images", "-q", "swarm-build/shop") == ""


async def test_a_key_reaches_only_its_own_builds_and_shared_images(keyed, manager):
    manager.load_image()
    assert await put(keyed, "", [bytes(1024)]) == 201
    own = (await keyed.call("GET", "/images/swarm-build/shop:t/json"))[1]["Id"]
    name, _, image = (await image_of(keyed.admin, "blog2_web")).partition("@")
    tag = manager.docker("images", "--format={{.Repository}}:{{.Tag}}", "swarm-build/blog2")
    before = listed(manager)

    async def create(reference, number):
        spec = service("shop", f"s{number}")
        spec["TaskTemplate"]["ContainerSpec"]["Image"] = reference
        return (await keyed.call("POST", "/services/create", spec))[0]

    pinned = [f"{it}@{image}" for it in (name, tag, "localhost/tiny:1", "swarm-build/shop:t")]
    for number, reference in enumerate([name, tag, image, image[:19], image[7:], *pinned, f"localhost/tiny:1@{own}"]):
        assert await create(reference, number) == 403, reference
        assert await keyed.call("GET", f"{API}/images?name={reference}") == (200, [])
        assert (await keyed.call("GET", f"/distribution/{reference}/json"))[0] == 403
        assert (await keyed.call("POST", f"/images/create?fromImage={reference}"))[0] == 403
        assert (await keyed.call("GET", f"/images/{reference}/json"))[0] == 404
        assert (await keyed.call("POST", f"/images/{reference}/tag?repo=swarm-build/shop&tag=u"))[0] == 404
        assert (await keyed.call("DELETE", f"/images/{reference}"))[0] == 404
    assert (await keyed.call("POST", f"/images/{own}/tag?repo=postgres&tag=16"))[0] == 403
    assert listed(manager) == before
    assert await create("localhost/tiny:1", "a") == await create(f"swarm-build/shop:t@{own}", "b") == 201
    assert (await keyed.call("POST", f"/images/{own}/tag?repo=swarm-build/shop&tag=u"))[0] == 201
    assert (await keyed.call("DELETE", "/images/swarm-build/shop:t"))[0] == 200


async def test_a_cli_that_negotiates_no_old_api_builds_and_lists_services(deploy, door, tmp_path, monkeypatch):
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/docker").symlink_to(programs.from_conda_forge("docker", "docker-cli=29.2.1", "docker-29.2"))
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=os.pathsep)
    await deploy()
    assert await asyncio.to_thread(main, ["--host", f"unix://{door.path}", "docker", "service", "ls"]) == 0


@pytest.mark.parametrize("builder", [[], ["--builder", "local"]], ids=["manager", "local"])
async def test_the_platform_option_builds_only_if_the_image_has_another_one(
    deploy, door, project, laptop, manager, builder
):
    own = manager.docker("version", "--format={{.Server.Arch}}")
    other = "arm64" if own == "amd64" else "amd64"
    (project / "compose.yaml").write_text("services: {web: {build: app, command: [x], scale: 0}}")
    (project / "app/Dockerfile").write_text("FROM scratch\nCOPY line /\n")
    await deploy(*builder)
    assert "no changes" in await deploy(*builder, "--platform", f"linux/{own}")
    output = await deploy(*builder, "--platform", f"linux/{other}", code=1)
    # BuildKit's image suits no host here, and an old classic builder ignores the option.
    assert re.search(f"(?s)Building shop-web.*(is for|has ignored the platform) linux/{other}", output)


async def test_a_platform_that_cannot_be_built_for_is_refused(deploy):
    for platform in ("amd64", "linux/amd46", "linux/amd64,linux/arm64"):
        refusal = await deploy("--platform", platform, code=1)
        assert f"'{platform}'" in refusal and "not a platform" in refusal
    assert "with --no-build" in await deploy("--platform", "linux/amd64", "--no-build", code=1)


async def test_the_module_plans_for_its_platform(swarm, project):
    done = await run_module(swarm, project, "--check", platform="linux/s390x")
    assert "is for linux/s390x" in " ".join(done.stderr.split()), done.stdout
