"""Which data of a project gets backups, when, and which is listed as unprotected."""

import pytest
from msgspec.structs import replace

from swarm_agent.manager.backups import projects
from swarm_agent.manager.backups.unprotected import list_unprotected
from swarm_agent.manager.control import backup_plans
from swarm_agent.manager.orchestrator.tasks import new_task
from swarm_agent.model.backup.backups import BackupState
from swarm_agent.model.backup.default_backups import DefaultBackups
from swarm_agent.model.backup.proofs import ProofOutcome, ProofVerdict
from swarm_agent.model.errors import InvalidArgument
from swarm_agent.model.objects import ContainerStatus, Node, Secret, Service, Task, TaskStatus
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.states import TaskState
from swarm_agent.model.volume.volume_messages import Found
from swarm_agent.model.volume.volumes import Volume, VolumeState
from tests.unit.access.world import RNG, World, bind, blob, declare, spec, volume
from tests.unit.api.kit import NODE_ID, make_node

LOCAL = {"swarm.volumes": "local"}
OWN = {"repository": "cluster", "password": "key"}
CHECK = {"Test": ["CMD", "true"]}


def mount(name, stack="shop", **options):
    driver = {"DriverConfig": {"Name": "local", "Options": options}} if options else None
    return volume(f"{stack}_{name}", stack, options=driver, Target=f"/{name}")


class Shop(World):
    """The hosts `first` and `second`, with default backups on."""

    def __init__(self):
        super().__init__()
        self.tx.create(make_node("second", "second"))
        blob(self.tx, Secret, "password", "")
        self.tx.create(DefaultBackups(id=DefaultBackups.ID, is_on=True, password_secret="password"))

    def add(self, name, *mounts, hosts=(NODE_ID,), labels=None, stack="shop", check=None, **backup):
        """Create a service with a started task on each host. Without `labels`, its volumes are managed."""
        for it in mounts if labels is None else ():
            if it["Type"] == "volume" and it["Source"] and not self.tx.find(Volume, volume=it["Source"]):
                owned = {"node_id": hosts[0], "state": VolumeState.READY, "labels": {STACK: stack}}
                self.tx.create(Volume(id=it["Source"], name=it["Source"], **owned))
        labels = (labels or {"swarm.volumes": "managed"}) | {f"swarm.backup.{key}": backup[key] for key in backup}
        declare(self.tx, spec(f"{stack}_{name}", labels, stack=stack, Mounts=list(mounts), Healthcheck=check))
        service = self.tx.by_name(Service, f"{stack}_{name}")
        for slot, host in enumerate(hosts, start=1):
            task = new_task(service, f"{service.id}.{slot}", self.tx.now)
            status = TaskStatus(state=TaskState.RUNNING, container_status=ContainerStatus(container_id=task.id))
            self.tx.create(replace(task, slot=slot, node_id=host, status=status))
        return service

    def covered(self, stack="shop"):
        return {name: use for name, use in backup_plans.uses(self.tx).items() if use.stack == stack}

    def unprotected(self):
        return {it.target: it for it in list_unprotected(self.tx, backup_plans.uses(self.tx), "shop")}

    def apply_plans(self):
        """Store what the leader's loop would."""
        for name, use in backup_plans.uses(self.tx).items():
            id_ = use.folder.id if use.folder else self.tx.find(Volume, volume=name)[0].id
            self.tx.create(BackupState(id=id_, plan=use.plan, folder=use.folder))


@pytest.fixture
def shop():
    return Shop()


def test_all_data_of_a_stack_has_one_time_and_other_stacks_have_theirs(shop):
    shop.add("db", mount("db"))
    shop.add("web", mount("files"), labels=LOCAL)
    shop.add("own", mount("own"), **OWN)
    shop.add("db", mount("db", "wiki"), stack="wiki")
    [schedule] = {use.plan.schedule for use in shop.covered().values()}
    assert len(shop.covered()) == 3 and schedule not in ("", shop.covered("wiki")["wiki_db"].plan.schedule)


@pytest.mark.parametrize(("schedule", "is_shared"), [("30 22 * * *", True), ("@daily", True), ("@hourly", False)])
def test_a_daily_label_chooses_the_time_of_the_whole_stack(shop, schedule, is_shared):
    shop.add("db", mount("db"), schedule=schedule)
    shop.add("web", mount("files"))
    assert (shop.covered()["shop_files"].plan.schedule == schedule) == is_shared


@pytest.mark.parametrize(("labels", "is_nightly"), [({}, True), ({"schedule": "off"}, False)])
def test_a_repository_label_keeps_the_nightly_backup_unless_that_is_declined(shop, labels, is_nightly):
    shop.add("db", mount("db"), **OWN, **labels)
    plan = shop.covered()["shop_db"].plan
    assert (bool(plan.schedule), plan.password_secret) == (is_nightly, "shop_key")


@pytest.mark.parametrize("labels", [{}, OWN])
def test_the_other_volumes_of_a_service_with_a_dump_get_backups_of_their_files(shop, labels):
    shop.add("app", mount("db"), mount("files"), command="dump", volumes="/db", **labels)
    assert {name: use.plan.command for name, use in shop.covered().items()} == {"shop_db": "dump", "shop_files": ""}


def test_a_plain_volume_has_backups_on_each_host_with_a_task(shop):
    shop.add("web", mount("files"), hosts=(NODE_ID, "second"), labels=LOCAL)
    folders = {name: (use.folder.volume, use.folder.node_id) for name, use in shop.covered().items()}
    assert folders == {"shop_files.first": ("shop_files", NODE_ID), "shop_files.second": ("shop_files", "second")}
    assert not shop.unprotected()


def test_a_bound_volume_is_included_and_a_path_of_the_host_only_with_its_label(shop):
    bound = mount("bound", type="none", o="bind", device="/srv/bound")
    shop.add("web", bound, bind("/srv/media/", Target="/media"), bind("/srv/tmp"), labels=LOCAL, paths="/media")
    assert sorted(use.folder.path for use in shop.covered().values()) == ["/srv/bound", "/srv/media"]
    assert {target: it.remedy for target, it in shop.unprotected().items()} == {
        "/host": "add /host to the label swarm.backup.paths"
    }


@pytest.mark.parametrize(("target", "label"), [("/media", "/media/"), ("/media/", "/media"), ("/media/", "/media/")])
def test_a_slash_at_the_end_of_a_path_makes_no_difference(shop, target, label):
    shop.add("web", bind("/srv/media", Target=target), labels=LOCAL, paths=label)
    assert [use.folder.path for use in shop.covered().values()] == ["/srv/media"]


@pytest.mark.parametrize("given", [bind("/srv/media", ReadOnly=True), bind("/srv/media", Target="/other")])
def test_the_label_for_paths_needs_a_writable_mount(shop, given):
    with pytest.raises(InvalidArgument, match="no writable host path at /host"):
        shop.add("web", given, labels=LOCAL, paths="/host")


def test_each_writable_mount_without_backups_is_listed_with_its_reason(shop):
    shop.add("db", mount("db"), mount("cache"), volumes="/db")
    shop.add("tmp", mount("declined"), default="false")
    nfs, memory = mount("nfs", type="nfs", o="addr=nas", device=":/x"), mount("memory", type="tmpfs", device="tmpfs")
    harmless = memory, bind("/srv/read", ReadOnly=True), bind("/var/run/docker.sock", Target="/socket")
    shop.add("web", nfs, {"Type": "volume", "Source": "", "Target": "/anonymous"}, *harmless, labels=LOCAL)
    assert {target: it.reason for target, it in shop.unprotected().items()} == {
        "/cache": "the label swarm.backup.volumes leaves it out",
        "/declined": "the label swarm.backup.default is false",
        "/nfs": "a driver keeps it outside the hosts",
        "/anonymous": "an anonymous volume",
    }
    shop.tx.delete(DefaultBackups, DefaultBackups.ID)
    assert shop.unprotected()["/db"].remedy == "run swarm backup on"


@pytest.mark.parametrize("best", [{"check": CHECK}, {"verify_command": "true"}])
def test_the_restore_test_starts_the_service_with_the_best_check(shop, best):
    shop.add("a", mount("db"), check=None if "check" in best else CHECK)
    chosen = shop.add("b", mount("db"), **best)
    shop.add("c", mount("db"))
    assert shop.covered()["shop_db"].service_id == chosen.id


@pytest.mark.parametrize("verdict", ["started", "healthy", "checked", "failed"])
def test_the_result_of_a_restore_test_names_its_service(verdict):
    assert "service shop_db " in ProofOutcome(verdict=ProofVerdict(verdict), service="shop_db").text


def test_a_volume_that_a_host_defines_with_options_is_no_folder(shop):
    shop.report(Found("media", external=True))
    shop.add("web", volume("media", ""), labels=LOCAL)
    assert not shop.covered() and shop.unprotected()["/data"].source == "media"


def start_backup(tx, stack="shop"):
    uses = backup_plans.uses(tx)
    return projects.start_backup(tx, stack, projects.choose_members(tx, stack, uses), uses, RNG)


def test_a_stopped_service_keeps_only_the_folders_of_present_hosts(shop):
    shop.add("web", mount("files"), hosts=(NODE_ID, "second"), labels=LOCAL)
    shop.apply_plans()
    for task in shop.tx.all(Task):
        shop.tx.delete(Task, task.id)
    shop.tx.delete(Node, "second")
    assert start_backup(shop.tx).volumes == ["shop_files.first"]


def test_a_backup_has_the_volumes_and_folders_of_its_project_and_none_that_it_borrows(shop):
    shop.tx.create(Volume(id="archive", name="archive", node_id=NODE_ID, state=VolumeState.READY))
    shop.add("db", mount("db", "wiki"), stack="wiki")
    shop.add("db", mount("db"), volume("wiki_db", ""), volume("archive", "", Target="/archive", ReadOnly=True))
    shop.add("web", mount("files"), labels=LOCAL)
    shop.apply_plans()
    assert start_backup(shop.tx).volumes == ["shop_db", "shop_files.first"]
    assert shop.tx.get(BackupState, "wiki_db").job is None
