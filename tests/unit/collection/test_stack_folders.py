"""Which folders without a named volume a deployment keeps, and which pruned services end first."""

import pytest

from swarm_agent.model.volume.volume_labels import NAME
from swarm_client.compose.nodes import ComposeError
from swarm_client.deploy.data.kept_folders import FOLDER, Folders, name_kept_volume, warn_of_unused_volumes
from swarm_client.deploy.data.storage import User, add_kept_folders
from swarm_client.resources.stack_successors import find_inherited_data, is_in_the_way

from .test_stack_volumes import translated, using

KEEPS_DB = {
    "TaskTemplate": {"ContainerSpec": {"Mounts": [{"Target": "/db", "VolumeOptions": {"Labels": {FOLDER: ""}}}]}}
}


def chosen(service, declared=("/db",), current=None):
    """The service's folders if they are kept, and the warnings."""
    found = translated({"a": service})
    params = found["services"]["a"]
    folders = {"a": Folders.from_service("s_a", params, current, declared)}
    owners = {"s_a.1.db": "host1"} if current else {}
    _, keeping, warnings = add_kept_folders(
        [User.from_service("a", "s_a", params, found["steps"]["a"])], folders, owners
    )
    return keeping.get("a"), " ".join(map(str, warnings))


@pytest.mark.parametrize(
    ("service", "declared", "paths"),
    [
        ({}, ["/db/", "cache"], ("/cache", "/db")),
        ({"volumes": ["/listed"]}, [], ("/listed",)),
        ({"volumes": ["/listed"]}, None, ("/listed",)),
        ({"volumes": ["data:/var/lib"]}, ["/var/lib/data"], ("/var/lib/data",)),
        ({"volumes": ["data:/var/lib/data"]}, ["/var/lib"], ("/var/lib",)),
        ({"volumes": ["/srv:/host"]}, ["/db"], ("/db",)),
        ({"labels": {"swarm.volumes.scratch": "/tmp/, /run"}}, ["/db", "/tmp", "/run"], ("/db",)),
        (using(replicas=3, labels={"swarm.volumes": "managed"}), ["/db"], ("/db",)),
        (using("slot", replicas=3), ["/db"], ("/db",)),
        (using(replicas=3), ["/db", "/var/cache/nginx"], ("/db",)),
        (using("data", replicas=3), ["/db"], ("/db",)),
        ({"volumes": ["/tmp"], "deploy": {"replicas": 3}}, [], ("/tmp",)),
        (using(replicas=3), ["/tmp", "/var/run/app", "/root/.cache", "/app/tmp/pids"], None),
        (using(replicas=3), ["/templates", "/app/run"], ("/app/run", "/templates")),
        ({"volumes": ["data:/db/"]}, ["/db"], None),
        ({"volumes": ["nfs:/db"]}, ["/db"], None),
        ({"tmpfs": ["/db"]}, ["/db"], None),
        ({"labels": {"swarm.volumes.scratch": "all"}, "volumes": ["/listed"]}, ["/db"], None),
        (using(mode="replicated-job"), ["/db"], None),
    ],
)
def test_a_folder_is_kept_unless_something_is_mounted_there_or_it_is_scratch(service, declared, paths):
    folders, warning = chosen(service, declared)
    assert (folders and folders.paths, warning) == (paths, "")


@pytest.mark.parametrize("service", [using(labels={"swarm.volumes": "local"}), using("node")])
def test_a_folder_that_cannot_be_kept_gets_a_warning(service):
    folders, warning = chosen(service)
    assert folders is None and "not managed" in warning and "loses" in warning and "/db" in warning


@pytest.mark.parametrize(("service", "declared"), [(using(replicas=3), ["/db"]), ({}, None)])
def test_a_kept_folder_stays_with_more_replicas_and_while_the_image_is_unknown(service, declared):
    folders, warning = chosen(service, declared, KEEPS_DB)
    assert not warning and [(it["folder"], it["new"]) for it in folders.describe()] == [("/db", False)]


def test_a_global_service_keeps_its_folder_on_each_host_unless_that_would_drop_present_data():
    for current in (None, KEEPS_DB):
        folders, warning = chosen(using(mode="global"), current=current)
        assert (folders.names, warning) == (["s_a.node.db"], "")
    folders, warning = chosen(using(mode="global"), current={"Name": "s_a"})
    assert folders is None and "global" in warning


def test_the_mount_keeps_its_options_and_the_old_task_stops_first():
    folders, _ = chosen({"volumes": [{"type": "volume", "target": "/db/", "volume": {"nocopy": True}}]})
    params = folders.add_mounts("s")
    [mount] = params["mounts"]
    assert (mount["source"], mount["target"], mount["no_copy"]) == ("s_a.{{.Task.Slot}}.db", "/db", True)
    assert params["update_config"]["order"] == params["rollback_config"]["order"] == "stop-first"


@pytest.mark.parametrize("value", ["true", True, "", None, "cache", "/a,,/b", "C:\\cache"])
def test_a_wrong_scratch_label_is_refused_before_any_change(value):
    with pytest.raises(ComposeError, match=r"swarm\.volumes\.scratch: .*absolute paths"):
        translated({"a": {"labels": {"swarm.volumes.scratch": value}}})


def test_each_folder_has_a_valid_name_of_its_own():
    folders = ["/a/b", "/a.b", "/a-b", "/a b", "/ä", "/ö", "/", "/" + "x" * 300, "/" + "x" * 301]
    names = {name_kept_volume("s" * 63, folder, "1000") for folder in folders}
    assert len(names) == len(folders) and all(map(NAME.fullmatch, names))


def test_volumes_that_no_task_will_use_are_named():
    users = {"s_a.1.db": [], "s_a.2.db": [], "s_a.3.db": ["s_a"], "s_a.1.old": ["s_a"], "s_gone.1.db": ["s_gone"]}
    users |= {"s_off.1.db": [], "s_b.1.db": ["s_importer"], "t_a.1.db": [], "s_data": [], "s_a.1.named": ["s_a"]}
    volumes = [{"Name": name, "Services": services} for name, services in users.items()]
    warnings = warn_of_unused_volumes("s", volumes, {"s_a.1.db", "s_a.1.named"}, [chosen({})[0]], {"s_off"})
    assert [it.subject for it in warnings] == ["s_a.2.db", "s_a.1.old", "s_gone.1.db"]


def spec(mount=None, port=None, **labels):
    mounts = [dict(zip(("Source", "Target", "ReadOnly"), mount, strict=False))] if mount else []
    return {
        "Labels": {f"swarm.http.{name}": text for name, text in labels.items()},
        "TaskTemplate": {"ContainerSpec": {"Mounts": mounts}},
        "EndpointSpec": {"Ports": [{"PublishedPort": port, "TargetPort": 80}]},
    }


@pytest.mark.parametrize(
    ("old", "new", "ends_first", "inherited"),
    [
        (spec(("data", "/d")), spec(("data", "/d/")), True, "data"),
        (spec(("/srv/db", "/d")), spec(("/srv/db", "/d")), True, "/srv/db"),
        (spec(("data", "/d")), spec(("data", "/e")), True, ""),
        (spec(("data", "/d")), spec(("data", "/d", True)), False, ""),
        (spec(("/run/docker.sock", "/s")), spec(("/run/docker.sock", "/s")), False, ""),
        (spec(("/etc/localtime", "/t")), spec(("/etc/localtime", "/t")), False, ""),
        (spec(port=80), spec(port=80), True, ""),
        (spec(host="a.example,b.example"), spec(host="B.example"), True, ""),
        (spec(host="a.example"), spec(host="a.example", path="/api"), False, ""),
    ],
)
def test_a_service_is_in_the_way_of_one_that_needs_the_same(old, new, ends_first, inherited):
    assert (is_in_the_way(old, new), find_inherited_data(old, new)) == (ends_first, inherited)
