"""The notes beside a task's data, and the host name and the first start that follow from them."""

import os
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest

from swarm_agent.model.objects import Network, NetworkAttachment, Task, Version
from swarm_agent.model.specs import ContainerSpec, Mount, TaskSpec
from swarm_agent.volumes import programs
from swarm_agent.volumes.errors import VolumeError
from swarm_agent.worker import setting_up
from swarm_agent.worker.data_notes import MOST_ATTRIBUTES, DataNotes, DataPlace, Note, name_note
from swarm_agent.worker.first_start import describe_half_setup, plan_setup
from swarm_agent.worker.host_names import choose_name, list_filed_names

as_root = pytest.mark.skipif(os.geteuid() != 0, reason="the attributes need root")
POSTGRES = {"Cmd": ["postgres"], "Env": ["PGDATA=/var/lib/postgresql/data"]}
DATA, BACKUPS = DataPlace("data", "/var/lib/postgresql/data"), DataPlace("backups", "/backups")
COPY_AND_REMOVE = "keep a copy with `swarm volume export data data.tar`, `swarm volume rm data`"
HOME = "/var/lib/postgresql"


def task_of(stack="shop", slot=1, labels=None, job=None, **container):
    return Task(
        service_name=f"{stack}_db",
        slot=slot,
        job_iteration=job,
        service_labels={"com.docker.stack.namespace": stack, "swarm.task.compose": "true", **(labels or {})},
        spec=TaskSpec(container_spec=ContainerSpec(**{"image": "postgres:17", **container})),
        networks_attachments=[NetworkAttachment(network=Network())],
    )


def volume(folder):
    folder.mkdir()
    return DataPlace(folder.name, "/data", folder, folder)


@as_root
async def test_a_copy_of_the_volume_has_the_name_on_another_host_and_in_a_preview(tmp_path):
    seed, preview = task_of(), task_of("shop-pr-1")
    original, copy = volume(tmp_path / "shop_data"), volume(tmp_path / "shop-pr-1_data")
    await DataNotes(tmp_path / "one").change(name_note(seed), [original], hostname="0123456789ab")
    await programs.succeed("cp", "--archive", f"{original.root}/.", copy.root)
    assert choose_name(preview, await DataNotes(tmp_path / "two").read(name_note(preview), [copy])) == "0123456789ab"
    assert not (tmp_path / "one").exists() and not any(original.root.iterdir())


async def test_the_host_keeps_the_note_of_a_path_and_a_name_for_older_backups(tmp_path):
    notes, path, data = DataNotes(tmp_path), DataPlace("/srv/db"), volume(tmp_path / "data")
    await notes.change("db.1", [path, data], on_host=True, hostname="old")
    await notes.change("db.1", [path], is_half_set_up=True)
    restored = replace(data, root=volume(tmp_path / "restored").root)
    assert await DataNotes(tmp_path).read("db.1", [path, restored]) == [Note("old", True), Note("old")]
    assert await notes.read("db.2", [path, data]) == [None, None]


@as_root
async def test_many_replicas_leave_room_for_the_stamp(tmp_path):
    notes, shared = DataNotes(tmp_path), volume(tmp_path / "uploads")
    for slot in range(40):
        await notes.change(f"web.{slot}", [shared], hostname=f"n{slot}")
    assert len(os.listxattr(shared.root)) <= MOST_ATTRIBUTES
    assert [(await notes.read(f"web.{slot}", [shared]))[0].hostname for slot in (0, 39)] == ["n0", "n39"]


def test_imported_data_of_rabbitmq_keeps_the_name_under_which_it_is_filed(tmp_path):
    task, place, old, new = task_of(image="rabbitmq:4"), volume(tmp_path / "data"), "0" * 12, "a" * 12
    for age, name in enumerate((old, new, "localhost", f"{old}-plugins-expand")):
        (folder := place.folder / f"mnesia/rabbit@{name}").mkdir(parents=True)
        os.utime(folder, (age, age))
    filed = list_filed_names(task, [place, DataPlace("/root/hidden")])
    assert [choose_name(task, [note], filed) for note in (None, Note("other"), Note(old))] == [new, new, old]
    assert list_filed_names(task_of(), [place]) == []


def test_a_renamed_rabbitmq_keeps_the_name_under_which_its_queues_are_filed(tmp_path):
    old, place = task_of(image="rabbitmq:4"), volume(tmp_path / "data")
    name, renamed = choose_name(old, [None]), msgspec.structs.replace(old, service_name="shop_broker")
    (place.folder / f"mnesia/rabbit@{name}").mkdir(parents=True)
    assert choose_name(renamed, [None], list_filed_names(renamed, [place])) == name != choose_name(renamed, [None])


def test_a_new_name_is_fixed_and_differs_between_stacks_and_slots():
    names = [choose_name(task, [None]) for task in (task_of(), task_of(), task_of(slot=2), task_of("blog"))]
    assert names[0] == names[1] and len(set(names)) == 3 and len(names[0]) == 12
    assert choose_name(task_of(), [Note("no\nname")]) == names[0]


@pytest.mark.parametrize(
    "task",
    [
        task_of(hostname="own"),
        task_of(job=Version()),
        task_of(labels={"swarm.task.compose": "false"}),
        task_of(mounts=[Mount(type="bind", source="/var/run/docker.sock", target="/s")]),
    ],
)
def test_other_tasks_keep_the_name_of_their_spec_or_the_engines(task):
    assert choose_name(task, [Note("old")]) == choose_name(task_of(), []) == ""


def test_only_regular_files_count_as_data(tmp_path):
    place = volume(tmp_path / "data")
    (place.root / "18" / "docker").mkdir(parents=True)
    (place.root / ".gitkeep").touch()
    (place.root / "data").symlink_to(".")
    assert not place.may_have_files() and not DataPlace("new", is_new=True).may_have_files()
    (place.root / "18" / "docker" / "PG_VERSION").touch()
    assert place.may_have_files() and DataPlace("nfs").may_have_files()


@pytest.mark.parametrize(
    ("container", "image", "expected"),
    [
        ({}, POSTGRES, ((DATA,), True)),
        ({"args": ["-c", "fsync=off"]}, POSTGRES, ((DATA,), True)),
        ({"env": ["PGDATA=/backups/own"]}, POSTGRES, ((DataPlace("backups", "/backups/own", subpath="own"),), True)),
        ({"command": ["sh"], "args": ["-c", "pg_dump -h postgres"]}, POSTGRES, ((DATA,), False)),
        ({"image": "postgres-backup", "args": ["--daily"]}, {"Cmd": ["backup"]}, ((DATA,), False)),
        ({"image": "mysql-backup", "args": ["--daily"]}, {"Cmd": ["backup"]}, None),
        ({"image": "redis"}, {"Cmd": ["redis-server"]}, None),
        ({"labels": {"swarm.task.program": "none"}}, POSTGRES, None),
    ],
)
def test_only_a_servers_data_folder_is_initialised(container, image, expected):
    setup = plan_setup(task_of(**container), image, [BACKUPS, DATA])
    assert (setup and (setup.places, setup.is_certain)) == expected


@pytest.mark.parametrize(
    ("place", "variables", "advice"),
    [
        (DataPlace("data", "/pg", Path("/v"), Path("/v")), ["PGDATA=/pg/"], COPY_AND_REMOVE),
        (DataPlace("data", "/pg", Path("/v"), Path("/v/db"), subpath="db"), [], "move the files out of /v/db on one"),
        (DataPlace("data", "/pg", Path("/v"), Path("/v")), ["PGDATA=/pg/17"], "move the files out of /v/17 on one"),
        (DataPlace("/srv", "/pg"), ["PGDATA=/pg/17"], "move the files out of /srv/17 on one"),
        (DataPlace("/srv/db", "/pg"), [], "move the files out of /srv/db on one"),
    ],
)
def test_the_advice_keeps_the_data_and_names_only_the_folder_of_the_database(place, variables, advice):
    task = task_of(env=variables)
    setup = plan_setup(task, {"Cmd": ["postgres"]}, [place])
    assert f"exists, {advice}, and deploy" in describe_half_setup(task, setup.places, "one")


def test_files_beside_the_folder_of_the_database_hide_no_initialisation(tmp_path):
    shared = volume(tmp_path / "data")
    (shared.folder / "upload").write_text("x")
    [own] = plan_setup(task_of(env=["PGDATA=/data/pg"]), POSTGRES, [shared]).places
    assert shared.may_have_files() and not own.may_have_files()


def make_database(folder):
    (folder / "global").mkdir(parents=True)
    (folder / "PG_VERSION").write_text("17\n")


class Starts:
    """Starts tasks of PostgreSQL 18. It has a volume `data` at `target`, and the image's own at HOME."""

    def __init__(self, tmp_path, monkeypatch, target, *variables):
        self.data = replace(volume(tmp_path / "data"), target=target)
        places = [self.data] if target == HOME else [replace(volume(tmp_path / "kept"), target=HOME), self.data]
        self.task = task_of(mounts=[Mount(type="volume", source=it.source, target=it.target) for it in places])
        self.host = SimpleNamespace(engine=None, notes=DataNotes(tmp_path), hostname="one")
        self.image = {"Cmd": ["postgres"], "Env": ["PG_MAJOR=18", f"PGDATA={HOME}/18/docker", *variables]}

        async def locate_data(_engine, _task):
            return places

        monkeypatch.setattr(setting_up, "locate_data", locate_data)

    async def start(self):
        """Return whether it is a first start."""
        tracked = SimpleNamespace(task=self.task, host=self.host, setup=None)
        await setting_up.review_data(tracked, {}, self.image)
        await setting_up.note_start(tracked, "")
        return tracked.setup is not None


@pytest.mark.parametrize(
    ("target", "old", "new", "variables"),
    [
        (HOME, "", "18/docker", ["PGTARGET=18.1"]),
        (HOME, "18/docker", "19/docker", ["PGTARGET=19.0", f"PGDATA={HOME}/19/docker"]),
        (f"{HOME}/data", "", "18", ["DB_STORAGE_TYPE=SSD"]),
        ("/pg", "old", "new", ["DB_STORAGE_TYPE=SSD", "PGDATA=/pg/new", "PGDATAOLD=/pg/old"]),
    ],
)
async def test_an_upgrade_into_an_empty_folder_is_no_first_start(tmp_path, monkeypatch, target, old, new, variables):
    server = Starts(tmp_path, monkeypatch, target, *variables)
    make_database(server.data.folder / old)
    assert not await server.start()
    make_database(server.data.folder / new)
    (server.data.folder / old / "PG_VERSION").unlink()
    assert not await server.start()  # the first task has ended before it opened a port


@pytest.mark.parametrize(
    ("target", "folder", "variables"),
    [(HOME, "18/docker", ["PGTARGET=18.1"]), (f"{HOME}/data", "18", ["DB_STORAGE_TYPE=SSD"])],
)
async def test_a_real_first_start_is_guarded_in_the_folder_of_the_image(
    tmp_path, monkeypatch, target, folder, variables
):
    server = Starts(tmp_path, monkeypatch, target, *variables)
    make_database(server.data.folder / "of-another-service")
    assert await server.start()
    make_database(server.data.folder / folder)
    with pytest.raises(VolumeError, match=f"move the files out of {server.data.folder / folder} on one"):
        await server.start()
