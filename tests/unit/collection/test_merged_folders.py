"""Merged folders, from the project's files to the volume's: the real reader, plans and merge, without an engine."""

import copy
import io
import re
import shutil
import subprocess
import tarfile
import tempfile
from dataclasses import replace
from pathlib import Path

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from swarm_agent.model.specs import Mount
from swarm_agent.model.volume.merged_folders import FolderState, files_of, is_merged
from swarm_agent.worker.merged_volume import MergedVolume
from swarm_agent.worker.trees import RECORD, Tree
from swarm_client.api.errors import ApiError
from swarm_client.compose.nodes import Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.translation import translate_project
from swarm_client.deploy.data import folder_reading, merges, writes
from swarm_client.deploy.data.project_folders import parse_files_version, read_mount_labels
from swarm_client.deploy.deployed import plan_restart
from swarm_client.deploy.desired import Desired, Options, assemble_options
from swarm_client.deploy.plan.planning import make_plan
from swarm_client.deploy.rollback import plan_rollback
from swarm_client.deploy.state import FILES, Image, list_mounts
from swarm_client.resources.origins import Origin
from swarm_client.rules.folders import SCRATCH, is_in_scratch
from tests.support.findings import refusals_of
from tests.support.folder_story import PATHS, STEPS, Story

from .test_deploy_plan import EMPTY

WEB = {"image": "i", "volumes": ["./www:/www"]}


class World:
    """A cluster whose one volume is a folder here. It is also the client that asks the volume's host."""

    def __init__(self, top):
        self.top, self.folder, self.volume = top, top / "project", top / "volume"
        (self.folder / "www").mkdir(parents=True)
        self.services, self.specs, self.history, self.written = {"web": WEB}, {}, [], []

    def get(self, path, written=False, scratch=""):
        if "/copies/" in path:
            return [it for it in self.written if not is_in_scratch({SCRATCH: scratch}, it)]
        return msgspec.to_builtins(MergedVolume(self.volume).state(with_written=written))

    def post(self, path, listing, target=""):
        if target:
            return msgspec.to_builtins(FolderState(revision="copy"))
        return msgspec.to_builtins(MergedVolume(self.volume).preview(listing))

    @property
    def state(self):
        volume = {"Name": "s.www", "NodeID": "host1", "Hostname": "host1", "State": "ready", "Services": [*self.specs]}
        task = {"Slot": 1, "NodeID": "host1", "Version": {"Index": 1}, "DesiredState": "running"}
        tasks = [
            {**task, "ID": name, "ServiceID": name, "Spec": spec["TaskTemplate"], "Status": {"State": "running"}}
            for name, spec in self.specs.items()
        ]
        services = [{"ID": name, "Spec": spec} for name, spec in self.specs.items()]
        return replace(EMPTY, all_services=services, tasks=tasks, volumes=[volume] * self.volume.exists())

    def plan(self, **options):
        state = replace(self.state, images=dict.fromkeys(self.services, Image("i", folders=[])))
        project = load_project(Request([{"services": self.services}], str(self.folder), "s"), Findings())
        found = translate_project(project, lambda read_only: folder_reading.read_folder_kinds(self, state, read_only))
        for digest, build in found.builds.items():
            build.context.pack(packed := io.BytesIO())
            with tarfile.open(fileobj=io.BytesIO(packed.getvalue())) as archive:
                if not (self.top / digest).exists():
                    archive.extractall(
                        self.top / digest, **({"filter": "tar"} if hasattr(tarfile, "tar_filter") else {})
                    )
        desired = Desired("s", contents=found.contents, **found.desired)
        files, written = folder_reading.read_folders(self, desired, state)
        built = {digest: {"Id": f"sha256:{digest}"} for digest in found.builds}
        self.planned_from = desired, replace(state, volume_files=files, written=written, built=built)
        return make_plan(*self.planned_from, Options(**options))

    def apply(self, plan, only=None):
        for change in (it for it in plan.services.values() if only in (None, it.short)):
            self.specs[change.name] = change.spec
            self.restart(change.name)
        self.history.append(copy.deepcopy(self.specs))

    def deploy(self, sides=None, **options):
        chosen = {f"keep_{side}": [path for path in sides or () if sides[path] == side] for side in ("task", "project")}
        if not refusals_of(plan := self.plan(**chosen, **options)):
            self.apply(plan)
            assert self.shortfalls() == [] and self.plan().services == {}
        return "\n".join(refusals_of(plan))

    def shortfalls(self):
        wanted = merges.collect_wanted_versions(list(self.specs.values()))
        files = folder_reading.read_volume_files(self, self.state, wanted)
        return list(merges.describe_missing_files(wanted, replace(self.state, volume_files=files)))

    def number(self):
        return len(self.history)

    def rollback(self, number):
        kept = {
            name: {"Spec": it, "Volumes": [], "Blobs": [], "Networks": {}}
            for name, it in self.history[number - 1].items()
        }
        plan = plan_rollback(
            replace(self.state, volume_files=folder_reading.read_volume_files(self, self.state, ["s.www"])), kept
        )
        assert refusals_of(plan) == []
        self.apply(plan)

    def restart(self, name="s_web"):
        for mount in filter(is_merged, msgspec.convert(list_mounts(self.specs[name]), list[Mount])):
            self.volume.mkdir(exist_ok=True)
            source = Tree(self.top / parse_files_version(files_of(mount)) / "content")
            if (volume := MergedVolume(self.volume)).is_due(name, mount):
                volume.bring(name, mount, source, source.listing() if files_of(mount) else {}, None)

    def drain(self):
        self.volume = shutil.copytree(self.volume, Path(tempfile.mkdtemp(dir=self.top)) / "volume")
        self.restart()

    def task_writes(self, path, text):
        (self.volume / path).parent.mkdir(parents=True, exist_ok=True)
        (self.volume / path).write_text(text)

    def task_deletes(self, path):
        (self.volume / path).unlink(missing_ok=True)

    def edit(self, path, text):
        (self.folder / "www" / path).write_text(text)

    def files(self):
        files = (it for it in self.volume.rglob("*") if it.is_file() and it.name != RECORD)
        return {str(it.relative_to(self.volume)): it.read_text() for it in files}

    def mount(self, name="s_web"):
        [mount] = list_mounts(self.specs[name])
        return mount


@pytest.fixture
def world(tmp_path):
    found = World(tmp_path)
    found.edit("page", "1")
    return found


@settings(max_examples=25, deadline=None)
@given(
    st.lists(st.tuples(st.sampled_from(STEPS), st.sampled_from(PATHS), st.integers(0, 15)), min_size=10, max_size=25)
)
def test_no_write_disappears_and_every_edit_arrives(steps):
    with tempfile.TemporaryDirectory() as top:
        story = Story(World(Path(top)))
        for step in (*steps, ("deploy", "", 5)):
            story.step(*step)


def test_a_choice_is_spent_and_never_covers_a_later_write(world):
    world.deploy()
    world.task_writes("page", "mine")
    world.edit("page", "2")
    world.deploy({".": "project"})
    chosen = copy.deepcopy(world.specs)
    world.edit("page", "3")
    world.deploy()
    world.task_writes("page", "mine again")
    world.specs = chosen  # as `docker service rollback` does
    world.restart()
    assert world.files() == {"page": "mine again"} and "both changed ./www/page" in world.shortfalls()[0]


def test_a_previews_branch_wins_a_conflict_unless_the_user_chooses(world):
    world.edit("other", "1")
    world.deploy()
    for path in ("page", "other"):
        world.task_writes(path, "seed")
        world.edit(path, "branch")
    options = assemble_options({"prune": False, "timeout": 1}, Desired("s", preview={"branch": "a"}), Origin())
    assert world.deploy({"www/other": "task"}, prefers_project=options.prefers_project) == ""
    assert world.files() == {"page": "branch", "other": "seed"}


def test_the_closest_choice_wins_and_a_wrong_one_is_refused(world):
    world.deploy()
    for name in ("page", "other"):
        world.task_writes(name, "mine")
        world.edit(name, "2")
    assert "./www/other" in world.deploy({"www/page": "task"})
    for typo in ("./ww/page", "", "/www/page"):
        assert "no merged folder" in world.deploy({typo: "task", "www": "task"})
    message = world.deploy({"www/pgae": "task", "www": "project"})
    assert "./www/pgae" in message and "no conflict" in message and "--keep-task" in message
    message = world.deploy({"./www/": "task", "www": "project"})
    assert "./www" in message and "both" in message
    assert world.deploy({".": "task", "www/other": "project"}) == ""
    assert world.files() == {"page": "mine", "other": "2"}


def test_a_write_between_the_plan_and_the_start_stays_and_is_reported(world):
    world.deploy()
    world.edit("page", "2")
    plan = world.plan()
    world.task_writes("page", "on its way out")
    world.apply(plan)
    assert world.files() == {"page": "on its way out"} and "--keep-project ./www/page" in world.shortfalls()[0]
    assert "both changed" in world.deploy() and world.deploy({"www": "project"}) == ""
    assert world.files() == {"page": "2"}


def test_a_rollback_undoes_the_files_that_only_a_failed_migration_has_brought(world):
    world.services = {"migrate": {**WEB, "deploy": {"mode": "replicated-job"}}, "web": WEB}
    world.deploy()
    world.edit("page", "2")
    world.apply(world.plan(), only="migrate")
    assert folder_reading.describe_folder_versions(world, *world.planned_from) == [
        "./www has the new files for: migrate, web"
    ]
    world.restart()
    assert world.files() == {"page": "2"}
    world.rollback(1)
    world.restart("s_migrate")  # a service that the rollback has left out
    assert world.files() == {"page": "1"}


def test_an_older_backup_gets_the_present_files_and_keeps_its_writes(world):
    world.deploy()
    world.task_writes("upload", "old")
    backup = shutil.copytree(world.volume, world.top / "backup")
    world.edit("page", "2")
    world.deploy()
    world.volume = backup
    world.restart()
    assert world.files() == {"page": "2", "upload": "old"}


@pytest.mark.parametrize("mount", ["./www:/www", "./www:/www:ro"])
@pytest.mark.parametrize("loss", ["missing", "empty", "submodule"])
def test_nothing_replaces_deployed_files_without_a_flag(world, mount, loss):
    world.services = {"web": {**WEB, "volumes": [mount]}}
    (world.folder / "www/theme").mkdir()
    world.edit("theme/style", "x")
    (world.folder / ".gitmodules").write_text("path = www/theme\n")
    world.apply(world.plan())
    shutil.rmtree(world.folder / "www" / ("theme" if loss == "submodule" else ""))
    if loss != "missing":
        (world.folder / "www" / ("theme" if loss == "submodule" else "")).mkdir()
    assert "--allow missing:" in refusals_of(world.plan())[0] and refusals_of(world.plan(), allow_empty=True) == []
    world.specs = {}  # after `down`, only a volume has files that could be replaced
    assert bool(refusals_of(world.plan())) is (mount == "./www:/www")


@pytest.mark.parametrize(("has_written", "kind"), [(False, "tmpfs"), (True, "volume")])
def test_ro_frees_a_service_unless_its_volume_has_writes(world, has_written, kind):
    world.deploy()
    if has_written:
        world.task_writes("upload", "x")
    world.services = {"web": {**WEB, "volumes": ["./www:/www:ro"]}}
    plan = world.plan()
    assert [it["Type"] for it in list_mounts(plan.services["web"].spec)] == [kind]
    assert any("./www stays" in note and "volume s.www" in note for note in plan.notes) is has_written


def labelled(**labels):
    return {"web": {**WEB, "labels": {f"swarm.volumes.{name}": text for name, text in labels.items()}}}


def test_a_command_stops_before_it_drops_writes_to_content(world):
    world.services = labelled(content="/www")
    world.deploy()
    world.written = ["/www/cache/a"]
    assert refusals_of(world.plan()) == []
    state = replace(world.state, written=folder_reading.read_written_files(world, world.state, {}))
    assert "/www/cache/a" in next(writes.check_writes(state, plan_restart(state, []))).fact
    world.edit("page", "2")
    assert "`swarm.volumes.merged: /www`" in refusals_of(world.plan())[0]
    assert refusals_of(world.plan(), drop_writes=True) == []
    world.services = labelled(content="/www", scratch="/www/cache")
    assert refusals_of(world.plan()) == []


@pytest.mark.parametrize("kind", ["merged", "data"])
def test_another_kind_takes_over_the_tasks_files_and_a_rollback_keeps_the_volume(world, kind):
    world.services = labelled(content="/www")
    world.deploy()
    content, world.written = world.mount()["Source"], ["/www/upload"]
    world.services = {"first": {**WEB, "volumes": ["./www:/read:ro"]}, **labelled(**{kind: "/www"})}
    plan = world.plan()
    assert refusals_of(plan) == [] and plan.needs["first"] == {"web": "healthy"}
    world.apply(plan)
    assert read_mount_labels(world.mount())["swarm.volumes.folder"] == "/www"
    world.volume.mkdir(exist_ok=True)
    world.rollback(1)
    assert world.mount()["Source"] == "s.www"
    assert read_mount_labels(world.mount()).get(FILES) == (content if kind == "merged" else None)


def test_a_deployed_data_folder_gets_no_files_until_its_label_says_so(world):
    world.services = labelled(data="/www")
    world.volume.mkdir()
    world.deploy()
    world.services = {"web": WEB}
    assert world.deploy() == "" and world.files() == {}
    world.services = labelled(merged="/www")
    assert world.deploy() == "" and world.files() == {"page": "1"}


def test_a_renamed_folder_does_not_begin_without_its_data(world):
    world.deploy()
    (world.folder / "www").rename(world.folder / "site")
    world.services = {"web": {**WEB, "volumes": ["./site:/www"]}}
    assert "swarm volume export s.www - | swarm volume import --yes s.site -" in refusals_of(world.plan())[0]
    assert refusals_of(world.plan(), allow_empty=True) == []


def test_a_file_that_git_begins_to_ignore_stays_and_the_plan_names_the_others(world):
    def git(script):
        subprocess.run(script, shell=True, cwd=world.folder, check=True)

    for name in ("settings", "changed by a task", "old"):
        world.edit(name, "1")
    git("git init -q && git add .")
    world.deploy()
    world.task_writes("changed by a task", "mine")
    world.edit("page", "2")
    git("git rm -qf www/old && git rm -q --cached www/settings www/ch* && printf 'settings\\nch*' > .gitignore")
    assert {"The deployment adds or updates ./www/page.", "The deployment removes ./www/old."} < {*world.plan().notes}
    assert world.deploy() == "" and world.files() == {"page": "2", "settings": "1", "changed by a task": "mine"}
    world.edit("new", "1")
    git("git update-index --skip-worktree www/page && rm www/page")
    message = world.deploy()
    assert "sparse checkout" in message and "./www/page" in message


@pytest.mark.parametrize("typo", ["./www/upp:/up", "/srv/up:/up"])
def test_a_mistyped_inner_folder_does_not_begin_without_its_data(world, typo):
    (world.folder / "www/up").mkdir()
    world.edit("up/a", "1")
    world.services = {"web": {**WEB, "volumes": ["./www:/www", "./www/up:/up"]}}
    world.deploy()
    world.services = {"web": {**WEB, "volumes": ["./www:/www", typo]}}
    [refusal] = refusals_of(world.plan())
    assert re.search(r"/up .*volume s\.www/up", refusal) and "export" not in refusal


def test_a_merged_folder_stays_merged_after_an_older_command_has_deployed_it(world):
    world.deploy()
    del world.mount()["VolumeOptions"]["Labels"][FILES]
    world.edit("page", "2")
    assert world.deploy() == "" and world.files() == {"page": "2"}


def test_a_silent_host_holds_back_only_a_change_of_its_folder(world, monkeypatch):
    def silent(*_arguments, **_query):
        raise ApiError("GET", 503, "node host1 is not available")

    world.deploy()
    monkeypatch.setattr(world, "get", silent)
    assert refusals_of(world.plan()) == []
    world.edit("page", "2")
    refusal = refusals_of(world.plan())[0]
    assert "host1" in refusal and "`swarm volume recover" in refusal
