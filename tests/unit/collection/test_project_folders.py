"""Which folders of a project get volumes and which are content, and what travels."""

import io
import os
import subprocess
import tarfile

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarm_agent.model.volume.volume_labels import NAME
from swarm_client.compose import content
from swarm_client.compose.nodes import ComposeError, Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.translation import translate_project
from swarm_client.deploy.data.project_folders import OWNER, name_folder_volume, parse_folder_path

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


def translated(project, *mounts, labels=None, deployed=None, replicas=1, **more):
    """Each argument has the mounts of one service. The first service gets the labels and the replicas."""
    services = {f"s{number}": {"image": "i", "volumes": text.split()} for number, text in enumerate(mounts)}
    services["s0"].update(labels=labels or {}, scale=replicas)
    request = Request([{"services": services, **more}], str(project.path), "shop")
    return translate_project(load_project(request, Findings()), lambda _read_only: deployed or {})


def mounted(project, *mounts, **more):
    def shown(mount):
        source = mount["source"] if mount["type"] == "volume" else mount["type"]
        return "/".join(filter(None, (source, mount.get("subpath")))) + f":{mount['target']}"

    services = translated(project, *mounts, **more).desired["services"].values()
    return [" ".join(map(shown, service["mounts"])) for service in services]


def sent(project, *mounts, **more):
    """The paths that travel into the first folder's volume, and those that the plan names."""
    folder = translated(project, *mounts, **more).desired["folders"][0]
    return " ".join(folder["listing"]), " ".join(folder["behind"])


@pytest.mark.parametrize(
    ("files", "ignored", "travelling", "behind"),
    [
        ("", None, "", ""),
        ("x/.gitkeep", "", "", ""),
        ("x/logs/.gitkeep x/.DS_Store x/.swarm-files", "", "logs", ""),
        ("x/a", "x/", "", "./"),
        ("x/a", "/x\r\n", "", "./"),
        ("x/a x/.gitkeep", "x/*\n!.gitkeep", "", "./"),
        ("x/a x/PG_VERSION", None, "PG_VERSION a", ""),
        ("x/a x/debug.log x/vendor/lib/b", "*.log\nvendor", "a", "debug.log vendor/"),
    ],
)
def test_a_writable_folder_gets_a_volume_with_the_files_that_git_does_not_ignore(
    project, files, ignored, travelling, behind
):
    fill(project, files, ignored)
    assert mounted(project, "./x:/m") == ["shop.x:/m"] and sent(project, "./x:/m") == (travelling, behind)


def test_tracked_files_new_files_and_those_of_inner_repositories_travel(project):
    fill(project, "x/a x/forced.log", "*.log\ncache")
    subprocess.run(["git", "add", "--force", "x/forced.log"], cwd=project.path, check=True)
    fill(Folder(project.path / "x/theme"), "b.log c.tmp", "*.tmp\npassword")
    fill(project, "x/new")
    for empty in ("cache", "uploads"):
        (project.path / "x" / empty).mkdir()
    assert sent(project, "./x:/m") == ("a forced.log new theme theme/b.log uploads", "theme/c.tmp theme/password")


@pytest.mark.parametrize("word", ["./x/lib/vendor", "x/lib/vendor/", "/m/lib/vendor"])
def test_a_label_sends_ignored_files(project, word):
    fill(project, "x/a x/lib/vendor/b x/lib/other", "lib")
    assert sent(project, "./x:/m", labels={"swarm.volumes.send": word}) == (
        "a lib lib/vendor lib/vendor/b",
        "lib/other",
    )


def test_a_repository_that_ignores_the_whole_project_is_not_asked(project):
    fill(Folder(project.path.parent), "shop/x/a", "*")
    assert sent(project, "./x:/m") == ("a", "")


def test_nothing_travels_if_git_cannot_tell_what_it_ignores(project):
    fill(project, "x/a")
    project.write(".git", "gitdir: nowhere")
    with pytest.raises(ComposeError, match=r"\./x .*git.*: fatal"):
        mounted(project, "./x:/m")
    assert mounted(project, "./x:/m:ro") == ["tmpfs:/m"]


def test_a_volume_has_the_mount_points_of_those_inside_it(project):
    fill(project, "x/a")
    assert sent(project, "./x:/m", "./x/var/db:/db")[0] == "a var var/db"


def test_an_ignored_link_can_be_sent_and_a_single_file_is_named(project):
    fill(project, "x/a x/public/.gitkeep", "link")
    (project.path / "x/link").symlink_to("public")
    assert sent(project, "./x:/m", labels={"swarm.volumes.send": "/m/link"}) == ("a link public", "")
    assert translated(project, "./x:/m", "./x/a:/a:ro").desired["folders"][0]["apart"] == ["a"]


def test_a_name_that_an_image_cannot_have_is_refused(project):
    fill(project, "x/.wh.a")
    with pytest.raises(ComposeError, match=r"cannot send \.wh\.a"):
        mounted(project, "./x:/m")


@pytest.mark.parametrize("labels", [{}, {"swarm.volumes.content": "/m"}], ids=["merged", "content"])
def test_another_umask_is_no_change(project, labels):
    fill(project, "x/a")
    digests = set()
    for mode in (0o644, 0o664):
        (project.path / "x/a").chmod(mode)
        digests |= translated(project, "./x:/m", labels=labels).builds.keys()
    assert len(digests) == 1


def test_replicas_share_a_writable_folder_also_if_they_have_had_copies(project):
    fill(project, "x/a")
    assert mounted(project, "./x:/m ./empty:/e", replicas=2) == ["shop.x:/m shop.empty:/e"]
    assert mounted(project, "./x:/m", replicas=2, deployed={"x": "content"}) == ["shop.x:/m"]
    assert mounted(project, "./x:/m", replicas=2, labels={"swarm.volumes.scratch": "/m/cache"}) == ["shop.x:/m"]


@pytest.mark.parametrize(
    "keys",
    [
        {"deploy": {"mode": "global"}},
        {"deploy": {"replicas": 2, "placement": {"max_replicas_per_node": 1}}},
        {"scale": 2, "ports": [{"target": 80, "published": 80, "mode": "host"}]},
        {"scale": 2, "labels": {"swarm.volumes.scratch": "all"}},
    ],
)
def test_tasks_that_are_spread_or_write_only_scratch_get_copies(project, keys):
    fill(project, "x/a")
    assert mounted(project, "", services={"web": {"image": "i", "volumes": ["./x:/m"], **keys}}) == ["content:/m"]


def test_the_labels_choose_other_kinds(project):
    fill(project, "x/a x/db/b")
    assert mounted(project, "./x:/m", replicas=2, labels={"swarm.volumes.merged": "/m"}) == ["shop.x:/m"]
    assert mounted(project, "./x:/m", labels={"swarm.volumes.content": "./x"}) == ["content:/m"]
    assert sent(project, "./x:/m", labels={"swarm.volumes.data": "/m/"}) == ("", "")
    assert sent(project, "./x:/m ./x/db:/db", labels={"swarm.volumes.data": "/db"}) == ("a db", "")


def test_the_real_path_of_a_linked_project_is_the_projects(project):
    fill(project, "x/a")
    real, project.path = project.path, project.path.with_name("link")
    project.path.symlink_to(real)
    assert mounted(project, f"{real}/x:/a", "./x:/b") == ["shop.x:/a", "shop.x:/b"]


@pytest.mark.parametrize(
    ("mounts", "deployed", "wanted"),
    [
        (["./d:/a", "./d/up/:/b", "./d:/c:ro"], {}, ["shop.d:/a", "shop.d/up:/b", "shop.d:/c"]),
        (["./d/db:/a", "./d/up:/b"], {}, ["shop.d.db:/a", "shop.d.up:/b"]),
        (["./d/db:/a"], {"d": "data"}, ["shop.d/db:/a"]),
        (["./d:/a"], {"d/db": "data"}, ["shop.d:/a shop.d.db:/a/db"]),
        (["./d/db:/a", "./d:/b:ro"], {}, ["shop.d.db:/a", "tmpfs:/b shop.d.db:/b/db"]),
        ([".:/app", "./media:/m:ro"], {}, ["shop...2e:/app", "shop...2e/media:/m"]),
        ([".:/app", "./media:/m:ro"], {".": "content"}, ["content:/app shop.media:/app/media", "shop.media:/m"]),
        ([".:/app ./d:/app/d"], {}, ["shop...2e:/app shop.d:/app/d"]),
        ([".:/app ./d:/app/d"], {".": "merged"}, ["shop...2e:/app shop...2e/d:/app/d"]),
        (["./not-there:/c:ro"], {}, ["tmpfs:/c"]),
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
        (".:/m", {"labels": {"swarm.volumes.send": "/m/vendor"}}, "./vendor .*missing"),
        ("./x:/m", {"labels": {"swarm.volumes.send": "a"}}, "'a' .*mounted folder"),
        ("./app.yml:/m", {}, "app.yml .*missing.*swarm.volumes.data"),
        (
            "./x:/m",
            {"labels": {"swarm.volumes.data": "/n"}},
            "'/n' .*mounted folder.* /m",
        ),
        (
            "./x:/m",
            {"labels": {"swarm.volumes.data": "/m", "swarm.volumes.content": "/m"}},
            "another label .*/x data",
        ),
        ("./" + "ä" * 30 + ":/m", {}, "more than 200 characters"),
        (".:/m", {}, "limit.* 1 files"),
    ],
)
def test_what_cannot_work_is_refused(project, monkeypatch, mount, more, words):
    monkeypatch.setattr(content, "MOST_FILES", 1)
    fill(project, "a b")
    with pytest.raises(ComposeError, match=words):
        mounted(project, mount, **more)


def test_content_has_modes_links_and_empty_folders_but_no_data_and_no_secrets(project):
    def build():
        [found] = translated(
            project,
            ".:/app",
            "./data:/d",
            labels={"swarm.volumes.content": "/app"},
            secrets={"key": {"file": "password"}},
        ).builds.values()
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
    name = name_folder_volume("shop", path)
    assert NAME.fullmatch(name) and parse_folder_path("shop", name) == path and not parse_folder_path("sho", name)
