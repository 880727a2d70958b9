"""The plan for the move of a Compose project: the real reader and planner, with containers as an engine lists them."""

from dataclasses import replace

import pytest

from swarm_client.compose.nodes import Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.translation import translate_project
from swarm_client.deploy.data.storage import read_fixed_host
from swarm_client.deploy.desired import Desired, Options
from swarm_client.deploy.moving import checks
from swarm_client.deploy.moving.mounts import plan_data
from swarm_client.deploy.moving.planning import assume_host, plan_with_move
from swarm_client.deploy.moving.project import PROJECT, Container, Project, group_by_start
from swarm_client.deploy.moving.record import Record
from swarm_client.deploy.plan.planning import make_plan
from swarm_client.deploy.state import Image
from swarm_client.resources import survey
from swarm_client.rules.findings import Severity

from .test_deploy_plan import EMPTY

ANONYMOUS, SECOND = "a" * 64, "b" * 64
IMAGE = Image("i@sha256:pin", folders=[])
NEW = Record("host2")


def container(mounts="", service="app", number=1, env=(), needs="", started="2026", restart="always", runs=True):
    listed = []
    for source, target, *mode in (it.split(":") for it in mounts.split()):
        kind = {"Type": "bind", "Source": source} if "/" in source else {"Type": "volume", "Name": source}
        listed.append({**kind, "Destination": target, "RW": not mode})
    labels = {"service": service, "container-number": str(number), "depends_on": needs}
    labels = {f"com.docker.compose.{name}": value for name, value in labels.items()}
    inspected = {
        "Id": f"{service}{number}",
        "Name": f"/s-{service}-{number}",
        "Image": "sha256:id",
        "Config": {"Image": "i", "Labels": labels, "Env": ["PATH=/bin", *env]},
        "State": {"Running": runs, "StartedAt": started},
        "HostConfig": {"RestartPolicy": {"Name": restart}},
        "NetworkSettings": {"Networks": {"s_default": {}, "proxy": {}}},
        "Mounts": listed,
    }
    return Container(inspected, {"RepoDigests": ["i@sha256:pin"], "Config": {"Env": ["PATH=/bin"]}})


def project_of(*containers, **more):
    return Project("s", "host2", "host2", list(containers), **more)


def desire(folder, app):
    document = {"services": {"app": {"image": "i", **app}}, "volumes": {"data": None}}
    found = translate_project(load_project(Request([document], str(folder), "s"), Findings()), lambda _: {})
    return Desired("s", contents=found.contents, **found.desired)


class Planned:
    def __init__(self, folder, app, *containers, image=IMAGE, volumes=(), record=NEW, **more):
        desired, project = desire(folder, app), project_of(*containers, **more)
        state = assume_host(desired, replace(EMPTY, level=7, images={"app": image}, volumes=volumes), project)
        self.plan = make_plan(desired, state, Options())
        self.data = plan_data(project, desired, self.plan, is_only_host=False)
        move, *self.findings = checks.check_move(desired, state, self.plan, project, self.data, record)
        assert move.words == "move:s"
        self.words = [it.words for it in self.findings]


@pytest.mark.parametrize(
    ("real", "declared", "copies", "left"),
    [
        ("s_data:/d", "data:/d", {}, ""),
        ("s_data:/d", "data:/elsewhere", {}, ""),
        ("old_name:/d", "data:/d", {"s_data": "old_name"}, ""),
        ("/srv/media:/d", "data:/d", {"s_data": "/srv/media"}, ""),
        ("/srv/media:/d", "/srv/media/:/d/", {}, ""),
        ("/opt/s/up:/d", "./up:/d", {"s.up": "/opt/s/up"}, ""),
        (f"{ANONYMOUS}:/d", "/d", {"s_app.1.d": ANONYMOUS}, ""),
        ("/var/run/docker.sock:/s /opt/s/conf:/c:ro", "", {}, ""),
        (f"{ANONYMOUS}:/d", "", {}, "/d"),
        ("s_data:/d", "", {}, "/d"),
        ("/srv/a:/d", "/srv/b:/d", {}, "/d"),
        ("/opt/s/certs:/d:ro", "./certs:/d:ro", {}, "/d"),
        ("one:/a two:/b", "data:/a data:/b", {"s_data": "one"}, "/b"),
        ("other:/a s_data:/b", "data:/a data:/b", {}, "/a"),
        ("/opt/s/up:/d", "./up:/d ./up/in:/in", {"s.up": "/opt/s/up"}, "/d/in"),
    ],
)
def test_the_data_of_each_real_mount_comes_along_or_is_named(tmp_path, real, declared, copies, left):
    (tmp_path / "up").mkdir()
    (tmp_path / "up/logo").write_text("x")
    planned = Planned(tmp_path, {"volumes": declared.split()}, container(real))
    assert planned.data.copies == copies
    assert planned.words == [f"move-without:app:{it}" for it in left.split()]


def test_a_renamed_service_and_a_surplus_replica_leave_their_data(tmp_path):
    replicas = container(f"{ANONYMOUS}:/d", number=2), container(f"{SECOND}:/d", number=10)
    planned = Planned(tmp_path, {"volumes": ["/d"]}, *replicas, container("/opt/up:/u", "old"))
    assert planned.data.copies == {"s_app.1.d": ANONYMOUS}
    assert planned.words == ["move-setting:old", "move-without:app:/d", "move-without:old:/u"]


def test_the_containers_show_the_volumes_of_an_image_that_is_not_read(tmp_path):
    planned = Planned(tmp_path, {}, container(f"{ANONYMOUS}:/d"), image=replace(IMAGE, folders=None, is_unread=True))
    assert (planned.data.copies, planned.words) == ({"s_app.1.d": ANONYMOUS}, [])


def test_a_service_with_a_path_of_the_host_stays_on_the_host_of_compose(tmp_path):
    app, old = {"volumes": ["/srv:/d"]}, container("/srv:/d")
    assert read_fixed_host(Planned(tmp_path, app, old).plan.services["app"].spec) == "host2"
    app["deploy"] = {"placement": {"constraints": ["node.role==manager"]}}
    assert Planned(tmp_path, app, old).words == ["move-without:app:/d"]


def test_a_writable_file_does_not_become_read_only_in_silence(tmp_path):
    (tmp_path / "app.db").write_text("x")
    old = replace(container("/opt/s/app.db:/app.db"), files={"/app.db": {"/app.db": b"x"}})
    assert Planned(tmp_path, {"volumes": ["./app.db:/app.db"]}, old).words == ["move-without:app:/app.db"]


@pytest.mark.parametrize(
    ("changes", "lost"),
    [({}, []), ({"command": "serve"}, ["command"]), ({"ports": ["81:80"]}, ["81/tcp"]), ({"ports": []}, ["81/tcp"])],
)
def test_the_command_and_the_ports_are_compared(tmp_path, changes, lost):
    old = container()
    old.inspected["Config"]["Cmd"] = ["serve", "{{a b}}"]
    old.inspected["HostConfig"]["PortBindings"] = {"80/tcp": [{"HostIp": "127.0.0.1", "HostPort": "81"}]}
    app = {"command": "serve '{{a b}}'", "ports": ["127.0.0.1:81:80"], **changes}
    assert Planned(tmp_path, app, old).words == [f"move-setting:app.{it}" for it in lost]


@pytest.mark.parametrize(("files", "lacking"), [(["new.yaml"], ["prod.yaml"]), (["new.yaml", "etc/prod.yaml"], [])])
def test_an_override_file_of_the_server_is_missed(files, lacking):
    old = container()
    old.inspected["Config"]["Labels"][f"{PROJECT}.config_files"] = "/s/compose.yaml,/s/prod.yaml"
    assert [it.subject for it in checks.compare_compose_files(project_of(old), files)] == lacking


def test_each_differing_variable_is_named_without_its_values(tmp_path):
    app = {"environment": {"SAME": "a=b", "OTHER": "hidden1", "NEW": "hidden2"}}
    planned = Planned(tmp_path, app, container(env=["SAME=a=b", "OTHER=hidden3", "GONE=hidden4", "UNSET"]))
    assert planned.words == [f"move-variable:app.{name}" for name in ("GONE", "NEW", "OTHER")]
    assert "hidden" not in repr(planned.findings)


@pytest.mark.parametrize("path", ["/c", "/c/f"])
@pytest.mark.parametrize(("more", "differs"), [({}, False), ({"/c/f": b"y"}, True), ({"/c/key": b"y"}, True)])
def test_a_file_and_a_small_read_only_folder_are_compared(tmp_path, path, more, differs):
    (tmp_path / "c").mkdir()
    (tmp_path / "c/f").write_text("x")
    old = replace(container(f"/opt{path}:{path}:ro"), files={path: {"/c/f": b"x", **more}})
    assert Planned(tmp_path, {"volumes": [f".{path}:{path}:ro"]}, old).words == [f"move-file:app:{path}"] * differs


@pytest.mark.parametrize(
    ("reference", "differs"),
    [("i@sha256:id", False), ("i:same", False), ("i@sha256:newer", True), ("i:absent", True)],
)
def test_an_image_is_compared_by_its_digest(tmp_path, reference, differs):
    planned = Planned(tmp_path, {}, container(), image=Image(reference), image_ids={"i:same": "sha256:id"})
    assert planned.words == ["move-image:app"] * differs


def test_only_the_moves_own_copy_is_replaced_without_consent(tmp_path):
    arguments = tmp_path, {"volumes": ["./up:/u", "data:/d"]}, container("/opt/up:/u s_data:/d")
    assert Planned(*arguments, host_volumes={"s.up", "s_data"}).words == ["move-over:s.up"]
    assert Planned(*arguments, host_volumes={"s.up"}, record=replace(NEW, disposable=["s.up"])).words == []
    moved = {"Name": "s_data", "Hostname": "host3", "NodeID": "host3", "Services": [], "State": "ready"}
    assert Planned(*arguments, volumes=[moved]).words == ["move-over:s_data"]


@pytest.mark.parametrize(
    ("network", "folder", "severity"),
    [("proxy", "/x", Severity.CONSENT), ("s_default", "/x", Severity.ERROR), ("own", "/opt/up/a", Severity.CONSENT)],
)
def test_a_project_that_shares_a_network_or_a_folder_is_named(tmp_path, network, folder, severity):
    other = {"Names": ["/blog-1"], "Labels": {PROJECT: "blog"}, "Mounts": [{"Source": folder}]}
    other["NetworkSettings"] = {"Networks": {network: {}}}
    [finding] = Planned(tmp_path, {"volumes": ["./up:/u"]}, container("/opt/up:/u"), others=[other]).findings
    assert (finding.words, finding.severity) == ("move-neighbour:blog", severity)


def test_an_access_key_cannot_move(tmp_path):
    host = survey.HostSurvey(containers=(survey.Container(project="s", has_run=True),))
    state = replace(EMPTY, images={"app": IMAGE}, survey=(host,))
    _state, plan, move = plan_with_move(None, desire(tmp_path, {}), state, Options(uses_key=True))
    assert move is None
    assert [(it.words, it.severity) for it in plan.findings if it.stops] == [("move:s", Severity.ERROR)]


def test_a_retry_remembers_the_containers_as_they_were_before_the_first_attempt():
    record = NEW.note_project(project_of(container(env=["KEY=hidden"])))
    assert record.note_project(project_of(container(restart="no", runs=False))) == record
    assert "hidden" not in repr(record)


def test_any_later_start_of_a_container_outdates_the_copies():
    record = NEW.note_project(project_of(container()))
    assert record.list_restarted(project_of(container(), container(number=2, started="0001-01-01"))) == []
    assert len(record.list_restarted(project_of(container(started="2027"), container(number=2)))) == 2


def test_a_database_comes_before_its_clients():
    groups = group_by_start([container(needs="db:service_healthy:false,gone"), container(service="db")])
    assert [[it.service for it in group] for group in groups] == [["db"], ["app"]]


def test_without_containers_a_folder_is_trusted_only_if_it_was_imported_for_a_new_stack(tmp_path):
    plan = Planned(tmp_path, {"volumes": ["./up:/u", "/state", "data:/d"]}).plan
    imported = replace(EMPTY, volumes=[{"Name": "s.up"}])
    states = EMPTY, imported, replace(imported, departed={"s_app": {}})
    found = [{volume for *_, volume in checks.list_doubtful_folders(state, plan)} for state in states]
    assert found == [{"s.up", "s_app.1.state"}, {"s_app.1.state"}, {"s.up", "s_app.1.state"}]
