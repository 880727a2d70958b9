"""Which folders of a project are data and which are content, and what travels."""

import io
import os
import subprocess
import tarfile

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils.deployment.project_folders import OWNER, path_of, volume_of
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose import content
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.nodes import ComposeError, Findings
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.project import Request, load
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.translation import translate
from hypothesis import given
from hypothesis import strategies as st

from swarm_agent.model.volume_labels import NAME

from .test_compose import Folder


@pytest.fixture
def project(tmp_path):
    return Folder(tmp_path / "shop")


def fill(project, files, ignored=None):
    """With `ignored`, the project is a repository that tracks all other files."""
    for name in files.split():
        project.write(name, "x")
    if ignored is not None:
        project.write(".gitignore", ignored)
        subprocess.run("git init -q && git add .", shell=True, cwd=project.path, check=True)


def translated(project, *mounts, labels=None, deployed=None, **more):
    """Each argument has the mounts of one service. The first service gets the labels."""
    services = {f"s{number}": {"image": "i", "volumes": text.split()} for number, text in enumerate(mounts)}
    services["s0"]["labels"] = labels or {}
    request = Request([{"services": services, **more}], str(project.path), "shop")
    return translate(load(request, Findings()), lambda: deployed or {})


def mounted(project, *mounts, **more):
    def shown(mount):
        source = mount["source"] if mount["type"] == "volume" else mount["type"]
        return "/".join(filter(None, (source, mount.get("subpath")))) + f":{mount['target']}"

    services = translated(project, *mounts, **more).desired["services"].values()
    return [" ".join(map(shown, service["mounts"])) for service in services]


@pytest.mark.parametrize(
    ("files", "ignored", "kind"),
    [
        ("", None, "shop.x"),
        ("x/.gitkeep x/sub/.DS_Store", "", "shop.x"),
        ("x/a", "x/", "shop.x"),
        ("x/a", "/x\r\n", "shop.x"),
        ("x/a x/.gitkeep", "x/*\n!.gitkeep", "shop.x"),
        ("x/a", None, "content"),
        ("x/a x/debug.log", "*.log", "content"),
    ],
)
def test_the_guess(project, files, ignored, kind):
    fill(project, files, ignored)
    assert mounted(project, "./x:/m") == [f"{kind}:/m"]


def test_a_repository_that_ignores_the_whole_project_is_not_asked(project):
    fill(Folder(project.path.parent), "shop/x/a", "*")
    assert mounted(project, "./x:/m") == ["content:/m"]


@pytest.mark.parametrize(
    ("files", "ignored", "mount"),
    [
        ("x/PG_VERSION", None, "./x:/m"),
        ("manage.py db.sqlite3", "*.sqlite3", ".:/m"),
        ("uploads/cat.png", None, "./uploads:/m"),
        ("x/a", None, "./x:/var/lib/app"),
        ("data/README.md", "", "./data:/m"),
        ("x/default.png", "", "./x:/app/uploads"),
        ("../keys/id", None, "../keys:/m"),
    ],
)
def test_a_folder_with_a_sign_of_data_needs_a_label(project, files, ignored, mount):
    fill(project, files, ignored)
    source, target = mount.split(":")
    with pytest.raises(ComposeError, match=f"may be data or content.*`swarm.volumes.data: {target}`"):
        mounted(project, mount)
    assert mounted(project, mount, labels={"swarm.volumes.data": f"{target}/"})[0].startswith("shop.")
    assert mounted(project, mount, labels={"swarm.volumes.content": source}) == [f"content:{target}"]


@pytest.mark.parametrize(
    ("mounts", "deployed", "wanted"),
    [
        (["./d:/a", "./d/up/:/b", "./d:/c:ro"], {}, ["shop.d:/a", "shop.d/up:/b", "shop.d:/c"]),
        (["./d/db:/a", "./d/up:/b"], {}, ["shop.d.db:/a", "shop.d.up:/b"]),
        (["./d/db:/a"], {"d": "data"}, ["shop.d/db:/a"]),
        (["./d:/a"], {"d/db": "data"}, ["shop.d:/a shop.d.db:/a/db"]),
        (["./d/db:/a", "./d:/b:ro"], {}, ["shop.d.db:/a", "tmpfs:/b shop.d.db:/b/db"]),
        ([".:/app", "./media:/m:ro"], {}, ["content:/app shop.media:/app/media", "shop.media:/m"]),
        ([".:/app ./d:/app/d"], {}, ["content:/app shop.d:/app/d"]),
        (["./conf:/c"], {"conf": "data"}, ["shop.conf:/c"]),
        (["./conf:/c:ro"], {"conf": "data"}, ["shop.conf:/c"]),
        (["./ignored:/c"], {"ignored": "content"}, ["content:/c"]),
        (["./ignored:/c:ro"], {}, ["tmpfs:/c"]),
    ],
)
def test_mounts_see_the_same_data_and_keep_their_kind(project, mounts, deployed, wanted):
    fill(project, "conf/a ignored/a", "ignored")
    assert mounted(project, *mounts, deployed=deployed) == wanted


@pytest.mark.parametrize(
    ("mount", "more", "words"),
    [
        ("./site:/m", {"deployed": {"site": "content"}}, "./site is missing on this machine"),
        ("./dist:/m:ro", {}, "./dist is missing on this machine"),
        ("./app.yml:/m", {}, "Create the file"),
        (
            "./x:/m",
            {"labels": {"swarm.volumes.data": "/n"}},
            "'/n' is not a mounted folder of the project; this service has /m",
        ),
        (
            "./x:/m",
            {"labels": {"swarm.volumes.data": "/m", "swarm.volumes.content": "/m"}},
            "another label makes ./x data",
        ),
        ("./" + "ä" * 30 + ":/m", {}, "more than 200 characters"),
        (".:/m", {}, "exceeds the limit of 2 files"),
    ],
)
def test_what_cannot_work_is_refused(project, monkeypatch, mount, more, words):
    monkeypatch.setattr(content, "MOST_FILES", 2)
    fill(project, "a b")
    with pytest.raises(ComposeError, match=words):
        mounted(project, mount, **more)


def test_content_has_modes_links_and_empty_folders_but_no_data_and_no_secrets(project):
    def build():
        [found] = translated(project, ".:/app", "./data:/d", secrets={"key": {"file": "password"}}).builds.values()
        return found

    fill(project, "run data/PG_VERSION", "data")
    (project.path / "empty").mkdir()
    (project.path / "link").symlink_to("run")
    first = build().digest
    fill(project, "data/more run")
    assert build().digest == first
    (project.path / "run").chmod(0o750)
    assert build().digest != first
    build().context.pack(packed := io.BytesIO())
    with tarfile.open(fileobj=io.BytesIO(packed.getvalue())) as archive:
        members = {it.name.removeprefix("content"): it for it in archive}
    assert sorted(members) == ["", "/.gitignore", "/data", "/empty", "/link", "/run"]
    assert (members["/run"].mode, members["/link"].linkname) == (0o750, "run")


def test_a_file_that_is_too_large_for_a_config_travels_in_an_image(project):
    project.write("seed.sql", bytes(2**20))
    assert mounted(project, "./seed.sql:/s:ro") == ["content/seed.sql:/s"]


def test_an_empty_folder_that_is_open_to_all_begins_like_that(project):
    def labels():
        return translated(project, "./x:/m").desired["services"]["s0"]["mounts"][0]["labels"]

    (project.path / "x").mkdir(0o755)
    assert OWNER not in labels()
    (project.path / "x").chmod(0o777)
    assert labels()[OWNER] == "0:0:777"


@given(st.lists(st.text("a2e.-_ ~ä", min_size=1, max_size=4), min_size=1, max_size=4).map(lambda it: os.path.join(*it)))
def test_a_volume_spells_its_path(path):
    name = volume_of("shop", path)
    assert NAME.fullmatch(name) and path_of("shop", name) == path and not path_of("sho", name)
