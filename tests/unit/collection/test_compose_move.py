"""The plan for the move of a Compose project: the real reader and planner, with containers as an engine lists them."""

from dataclasses import replace

import pytest

from swarm_client.compose.nodes import Findings
from swarm_client.compose.project import Request, load_project
from swarm_client.compose.translation import translate_project
from swarm_client.deploy.data.storage import read_fixed_host
from swarm_client.deploy.desired import Desired, Options
from swarm_client.deploy.moving import checks, heritage
from swarm_client.deploy.moving.mounts import plan_data
from swarm_client.deploy.moving.planning import assume_host, list_subnets, plan_with_move
from swarm_client.deploy.moving.project import PROJECT, Container, Project, group_by_start
from swarm_client.deploy.moving.record import Record
from swarm_client.deploy.moving.states import warn_of_kills
from swarm_client.deploy.plan.planning import make_plan
from swarm_client.deploy.state import Image, VolumeFiles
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


def desire(folder, app, **others):
    services = {name: {"image": "i", **it} for name, it in {"app": app, **others}.items()}
    document = {"services": services, "volumes": {"data": None}}
    found = translate_project(load_project(Request([document], str(folder), "s"), Findings()), lambda _: {})
    return Desired("s", contents=found.contents, **found.desired)


class Planned:
    def __init__(self, folder, app, *containers, image=IMAGE, volumes=(), record=NEW, beside=None, files=None, **more):
        desired, project = desire(folder, app, **beside or {}), project_of(*containers, **more)
        images = dict.fromkeys(desired.services, image)
        state = replace(EMPTY, images=images, volumes=volumes, volume_files=files or {})
        state = assume_host(desired, state, project)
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
    assert planned.words == [
        "move-setting:app.replicas",
        "move-setting:old",
        "move-without:app:/d",
        "move-without:old:/u",
    ]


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
    assert Planned(tmp_path, {"volumes": ["./app.db:/app.db:ro"]}, old).words == []


def test_a_file_that_cannot_be_read_is_not_called_different(tmp_path):
    (tmp_path / "f").write_text("x")
    old = replace(container("/opt/f:/f:ro"), unread={"/f": "the engine has failed"})
    [finding] = Planned(tmp_path, {"volumes": ["./f:/f:ro"]}, old).findings
    assert finding.words == "move-file:app:/f" and "the engine has failed" in finding.fact


@pytest.mark.parametrize(("added", "stops"), [([], False), (["new/.gitkeep"], False), (["cur/mail"], True)])
def test_a_file_that_the_servers_folder_lacks_does_not_return_in_silence(tmp_path, added, stops):
    (tmp_path / "up").mkdir()
    (tmp_path / "up/logo").write_text("x")
    files = {"s.up": VolumeFiles(changed=added, is_due=True)}
    planned = Planned(tmp_path, {"volumes": ["./up:/u"]}, container("/opt/up:/u"), files=files)
    assert planned.words == ["move-file:app:/u"] * stops


def set_fields(old, **sections):
    for section, fields in sections.items():
        old.inspected[section].update(fields)
    return old


def ended(at="12:00:00", code=0, **more):
    return set_fields(container(runs=False, **more), State={"FinishedAt": f"2026-01-01T{at}Z", "ExitCode": code})


@pytest.mark.parametrize(
    ("app", "web", "stops"),
    [
        ({}, {}, True),
        ({"restart": "no"}, {}, True),
        ({}, {"depends_on": ["app"]}, True),
        ({"scale": 0}, {}, False),
        ({"profiles": ["manual"]}, {}, False),
        ({}, {"depends_on": {"app": {"condition": "service_completed_successfully"}}}, False),
        ({"restart": "no", "depends_on": {"web": {"condition": "service_started", "restart": True}}}, {}, False),
        ({"deploy": {"mode": "replicated-job", "labels": {"swarm.job.cron": "0 1 * * *"}}}, {}, False),
    ],
)
def test_a_stopped_service_does_not_start_without_consent(tmp_path, app, web, stops):
    planned = Planned(tmp_path, app, ended(), container(service="web"), beside={"web": web})
    assert planned.words == ["move-setting:app.state"] * stops


@pytest.mark.parametrize(
    ("old", "stops"), [(ended("11:59:40"), False), (ended("11:50:00"), True), (ended(started="0001-01-01"), True)]
)
def test_a_project_may_be_stopped_as_a_whole(tmp_path, old, stops):
    planned = Planned(tmp_path, {}, old, ended(service="web"), beside={"web": {}})
    assert planned.words == ["move-setting:app.state"] * stops


@pytest.mark.parametrize("ran", [True, False])
@pytest.mark.parametrize("web", [ended(service="web"), container(service="web")])
def test_a_retry_knows_which_containers_the_move_has_stopped(tmp_path, ran, web):
    record = NEW.note_project(project_of(container(runs=ran), container(service="web")))
    planned = Planned(tmp_path, {}, ended(), web, beside={"web": {}}, record=record)
    assert planned.words == ["move-setting:app.state"] * (not ran)


@pytest.mark.parametrize(
    ("state", "app", "stops"),
    [
        ({"Health": {"Status": "unhealthy"}}, {}, True),
        ({"Health": {"Status": "unhealthy"}}, {"healthcheck": {"disable": True}}, False),
        ({"Health": {"Status": "unhealthy"}}, {"healthcheck": {"test": "curl"}}, False),
        ({"Health": {"Status": "unhealthy"}, "Running": False, "FinishedAt": "2026-01-01T12:00:00Z"}, {}, False),
        ({"Health": {"Status": "starting"}}, {}, False),
        ({"Restarting": True}, {}, True),
        ({"Restarting": True}, {"scale": 0}, False),
    ],
)
def test_a_container_that_does_not_work_stops_the_move_until_its_remedy_is_taken(tmp_path, state, app, stops):
    old = set_fields(container(), State=state, Config={"Healthcheck": {"Test": ["CMD-SHELL", "wget"]}})
    planned = Planned(tmp_path, {"healthcheck": {"test": "wget"}, **app}, old)
    assert planned.words == ["move-setting:app.state"] * stops


@pytest.mark.parametrize(
    ("key", "value", "section", "fields"),
    [
        ("user", "hidden", "Config", {"User": "hidden"}),
        ("entrypoint", "hidden", "Config", {"Entrypoint": ["hidden"]}),
        ("hostname", "hidden", "Config", {"Hostname": "hidden"}),
        ("stop_grace_period", "0s", "Config", {"StopTimeout": 0}),
        ("cap_add", ["chown"], "HostConfig", {"CapAdd": ["CAP_CHOWN"]}),
        ("extra_hosts", ["a=[::1]"], "HostConfig", {"ExtraHosts": ["a:::1"]}),
        ("cpus", 0.1, "HostConfig", {"NanoCpus": 100000001}),
        ("gpus", "all", "HostConfig", {"DeviceRequests": [{"Count": -1}]}),
        ("logging", {"driver": "syslog"}, "HostConfig", {"LogConfig": {"Type": "syslog"}}),
        ("runtime", "nvidia", "HostConfig", {"Runtime": "nvidia"}),
        ("security_opt", ["label:disable"], "HostConfig", {"SecurityOpt": ["label=disable"]}),
    ],
)
def test_a_setting_that_the_file_does_not_explain_is_named_without_its_value(tmp_path, key, value, section, fields):
    old = set_fields(container(), **{section: fields})
    assert Planned(tmp_path, {key: value}, old).words == []
    [finding] = Planned(tmp_path, {}, old).findings
    assert finding.words == f"move-setting:app.{key}" and "hidden" not in str(finding)


@pytest.mark.parametrize(
    ("real", "declared", "key"),
    [
        ("/opt/s/key:/run/secrets/key:ro", [], "secrets"),
        ("/srv/a:/d:ro", ["/srv/a:/d"], "volumes"),
        ("s_data:/d", [{"type": "volume", "source": "data", "target": "/d", "volume": {"subpath": "a"}}], "volumes"),
    ],
)
def test_a_lost_secret_and_another_view_of_the_same_data_are_named(tmp_path, real, declared, key):
    assert Planned(tmp_path, {"volumes": declared}, container(real)).words == [f"move-setting:app.{key}"]


def test_an_internal_network_is_not_opened_in_silence(tmp_path):
    networks = [{"Name": "s_default", "Internal": True}]
    assert Planned(tmp_path, {}, container(), networks=networks).words == ["move-setting:s_default.internal"]


def test_what_the_engine_and_the_agent_have_set_is_no_difference(tmp_path):
    defaults = {"ShmSize": 1 << 30, "Ulimits": [{"Name": "nofile", "Soft": 1, "Hard": 2}]}
    old = set_fields(container(), HostConfig={**defaults, "Runtime": "crun", "Dns": ["10.57.0.2"]})
    old.inspected["Config"]["Labels"]["swarm.agent.dns"] = "10.57.0.2"
    engine = {"DefaultRuntime": "crun", "MemoryLimit": False}
    assert Planned(tmp_path, {"mem_limit": "1g"}, old, defaults=defaults, engine=engine).words == []


@pytest.mark.parametrize(("code", "signal", "count"), [(137, None, 1), (143, None, 0), (137, "SIGKILL", 0)])
def test_a_container_that_the_stop_has_killed_is_named(code, signal, count):
    stopped = project_of(set_fields(ended(code=code), Config={"StopSignal": signal}))
    assert ["s-app-1 was killed" in it for it in warn_of_kills(project_of(container()), stopped)] == [True] * count
    assert warn_of_kills(stopped, stopped) == []


@pytest.mark.parametrize(("sizes", "fits"), [([], True), ([400, 200], True), ([400, 300], False)])
def test_all_copies_together_must_fit(sizes, fits):
    findings = checks.check_room(project_of(), [{"Size": size, "Room": 685} for size in sizes])
    assert [it.words for it in findings] == ["move-space:s"] * (not fits)


def test_the_subnets_are_known_even_after_an_attempt_has_removed_the_networks():
    old = container()
    for name, address in (("proxy", "172.19.0.4"), ("bridge", "172.17.0.2"), ("overlay", "10.57.0.3")):
        old.inspected["NetworkSettings"]["Networks"][name] = {"IPAddress": address, "IPPrefixLen": 24}
    record = replace(NEW, networks={"s_default": {"IPAM": {"Config": [{"Subnet": "172.18.0.0/16"}]}}})
    assert list_subnets(project_of(old, cluster_networks={"overlay"}), record) == ("172.18.0.0/16", "172.19.0.0/24")


def test_neither_a_task_nor_a_cluster_network_makes_a_neighbour(tmp_path):
    other = {"Names": ["/blog"], "Labels": {}, "Mounts": [], "NetworkSettings": {"Networks": {"proxy": {}}}}
    assert Planned(tmp_path, {}, container(), others=[other], cluster_networks=frozenset({"proxy"})).words == []
    task = {**other, "Labels": {"com.docker.swarm.task.id": "t"}}
    assert Planned(tmp_path, {}, container(), others=[task]).words == []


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


@pytest.mark.parametrize(
    ("address", "port", "words"),
    [("", "6379:6379", ["loopback:app:6379"]), ("", "0.0.0.0:6379:6379", []), ("127.0.0.1", "6379:6379", [])],
)
def test_a_port_of_a_database_that_was_public_closes_only_with_consent(tmp_path, address, port, words):
    old = container()
    old.inspected["HostConfig"]["PortBindings"] = {"6379/tcp": [{"HostIp": address, "HostPort": "6379"}]}
    assert Planned(tmp_path, {"ports": [port]}, old).words == words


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


def test_each_task_with_data_inherits_its_containers_host_name(tmp_path):
    old = [container(f"{ANONYMOUS}:/d /srv/a:/a /srv/b:/b:ro", number=2), container(f"{SECOND}:/d", number=10)]
    old += [container("s_data:/d", "named"), container("", "web")]
    for it in old:
        it.inspected["Config"]["Hostname"] = f"of-{it.id}"
    app = {"volumes": ["/d", "/srv/a:/a", "/srv/b:/b:ro"], "scale": 2}
    plan = Planned(tmp_path, app, *old, beside={"named": {"volumes": ["data:/d"], "hostname": "own"}, "web": {}}).plan
    names = heritage.list_host_names(project_of(*old), plan)
    assert [(it["Slot"], it["Hostname"]) for it in names] == [(1, "of-app2"), (2, "of-app10")]
    assert all("/srv/a" in it["Sources"] and "/srv/b" not in it["Sources"] for it in names)


@pytest.mark.parametrize(("deploy", "slot"), [({}, 1), ({"replicas": 1}, 1), ({"mode": "global"}, 0)])
def test_an_inherited_host_name_is_for_the_slot_of_the_task(tmp_path, deploy, slot):
    old = container("/srv/a:/a")
    old.inspected["Config"]["Hostname"] = "of-compose"
    plan = Planned(tmp_path, {"volumes": ["/srv/a:/a"], "deploy": deploy}, old).plan
    assert [it["Slot"] for it in heritage.list_host_names(project_of(old), plan)] == [slot]


def test_a_file_keeps_the_servers_owner_and_mode_also_in_later_deployments(tmp_path):
    for name in ("key", "conf"):
        (tmp_path / name).write_text("x")
    desired = desire(tmp_path, {"volumes": ["./key:/etc/my key:ro", "./conf:/conf:ro"]})
    old = replace(container(), permissions={"/etc/my key": (999, 998, 0o400), "/conf": (5, 5, 0o644)})
    state = replace(EMPTY, level=8, images={"app": IMAGE})
    moving = replace(state, moved_files=heritage.collect_private_files(project_of(old)))
    moved = make_plan(desired, moving, Options()).services["app"].spec
    files = [it["File"] for it in moved["TaskTemplate"]["ContainerSpec"]["Configs"]]
    owners = {it["Name"]: (it["UID"], it["GID"], it["Mode"]) for it in files}
    assert owners == {"/etc/my key": ("999", "998", 0o400), "/conf": ("0", "0", 0o444)}
    assert (
        make_plan(desired, replace(state, departed={"s_app": {"Spec": moved}}), Options()).services["app"].spec == moved
    )
