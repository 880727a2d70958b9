"""The last release installs and fills a cluster with autolock. This checkout upgrades it, and restores its backup.

Both use the same inventory and command lines. `UPGRADE_FROM=COMMIT` starts from another commit, from 0.10.0 on.
"""

from __future__ import annotations

import json
import os
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml
from ansible_collections.swarm.cluster.plugins.module_utils import feature_level

from swarm_agent.model import levels
from swarm_client.rules.levels import RELEASE_OBJECTS
from tests.releases.starts import LAST
from tests.support import deploying
from tests.support.checkouts import Checkout
from tests.support.clusterkit import http, outside, running
from tests.support.labkit import Host, Lab
from tests.support.playbooks import Played
from tests.support.released_notes import OLD_CLIENT
from tests.support.upgrading import Load, containers
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(installed=False), pytest.mark.story, pytest.mark.timeout(1800)]

RELEASE = os.environ.get("UPGRADE_FROM") or LAST

PORT = 8087
SOCKET = "/run/swarm-agent/docker.sock"
BRIEF = {"monitor": "500ms"}
WEB = {"image": "whoami", "ports": [f"{PORT}:80"], "deploy": {"replicas": 3, "update_config": BRIEF}}
DECLARED = {
    "swarm_services_networks": [{"name": "back", "attachable": True}],
    "swarm_services_secrets": [{"name": "key", "data": "s3cret"}],
    "swarm_services_configs": [{"name": "settings", "data": "colour=blue"}],
    "swarm_services_stacks": [{"name": "shop", "definition": {"services": {"web": WEB}}}],
    "swarm_services_declared": [
        {
            "name": "worker", "image": "alpine", "args": ["sleep", "1d"], "networks": [{"name": "back"}],
            "secrets": [{"name": "key"}], "configs": [{"name": "settings"}], "update_config": BRIEF,
        },
        {"name": "api", "image": "whoami", "mode": "global", "networks": [{"name": "back"}], "update_config": BRIEF},
    ],
}  # fmt: skip


@dataclass
class Site:
    """An operator's hosts and files, and what the release left."""

    lab: Lab
    release: Checkout
    folder: Path
    version: str = ""
    objects: Any = None

    @property
    def level(self) -> int:
        """The release's feature level."""
        return feature_level.of_agent(str(self.release.folder / "agent"))

    @property
    def first(self) -> Host:
        return self.lab.host("host1")

    def extra(self, **values: Any) -> tuple[str, str]:
        return "-e", json.dumps(values)

    @property
    def backup(self) -> tuple[str, str]:
        return self.extra(
            swarm_backup_file=str(self.folder / "saved.snapshot"), swarm_backup_key_file=str(self.folder / "key")
        )

    def old(self, *arguments: str) -> Played:
        return self.release.play(self.folder / "hosts.yml", *arguments)

    def new(self, *arguments: str, check: bool = True) -> Played:
        return Checkout().play(self.folder / "hosts.yml", *arguments, check=check)


def inventory(lab: Lab) -> dict[str, Any]:
    shared = yaml.safe_load(lab.home.inventory.read_text())["all"]["vars"]
    shared["swarm_agent_settings"] = {"metrics_addr": "127.0.0.1:9323", "dns_port": 7954}
    shared["swarm_cluster_settings"] = {
        "autolock": True,
        "heartbeat": "60s",  # an agent has three heartbeats to restart, and a busy machine needs more than the default
        "task_history_limit": 3,
        "labels": {"site": "north"},
    }
    hosts = {
        host.name: {"ansible_host": host.address, "swarm_cluster_node_labels": {"rack": host.name}} for host in lab
    }
    groups = {"managers": {"hosts": hosts}, "workers": {"hosts": {}}}
    return {"all": {"vars": shared, "children": groups}}


def get(host: Host, path: str) -> Any:
    return host.exec("curl", "--silent", "--fail", "--unix-socket", SOCKET, f"http://agent{path}").json


def declared(host: Host) -> dict[str, Any]:
    """What users declared and the addresses that the cluster chose for it, by id."""
    found = {item["ID"]: item["Spec"] for kind in ("secrets", "configs") for item in get(host, f"/{kind}")}
    found |= {item["ID"]: (item["Spec"], item["Endpoint"]) for item in get(host, "/services")}
    overlays = [item for item in get(host, "/networks") if item["Driver"] == "overlay"]
    found |= {item["Id"]: [item[key] for key in ("Name", "IPAM", "Attachable", "Labels")] for item in overlays}
    swarm = get(host, "/swarm")
    swarm["Spec"]["Labels"].pop("swarm.volumes", None)  # the rise of the level stores this default
    return found | {"swarm": [swarm[key] for key in ("ID", "Spec", "JoinTokens", "TLSInfo")]}


def settings(site: Site) -> dict[str, Any]:
    """The nodes' specs, the unlock key and the hosts' files without their comments."""
    found = {node["ID"]: node["Spec"] for node in get(site.first, "/nodes")}
    files = "grep --no-filename --invert-match '^#' /etc/swarm-agent/agent.toml /etc/docker/daemon.json"
    return found | {host.name: host.exec(files).out for host in site.lab} | get(site.first, "/swarm/unlockkey")


def versions(lab: Lab) -> set[str]:
    return {host.exec("basename $(readlink /opt/swarm-agent/current)").out for host in lab}


def processes(lab: Lab) -> list[str]:
    return [host.exec("systemctl show --property MainPID --value swarm-agent").out for host in lab]


def check_worker(site: Site) -> None:
    """The task of `worker` has its secret and config, and reaches another service by name."""
    [task] = eventually(lambda: running(site.first, "worker"), timeout=120)
    script = "cat /run/secrets/key /settings && wget -q -O /dev/null http://api/"
    eventually(lambda: site.first.docker("exec", task["id"], "sh", "-c", script).out == "s3cretcolour=blue")


@pytest.fixture(scope="module")
def site(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Site:
    """The release's cluster and backup."""
    site = Site(lab, Checkout.of(RELEASE, tmp_path_factory.mktemp("release")), tmp_path_factory.mktemp("site"))
    (site.folder / "hosts.yml").write_text(yaml.safe_dump(inventory(lab)))
    (site.folder / "key").write_text("a passphrase")
    site.old("site.yml")
    lab.images("alpine", "whoami")
    site.old("playbooks/services.yml", *site.extra(**DECLARED))
    site.old("playbooks/backup.yml", *site.backup)
    [site.version], site.objects = versions(lab), declared(site.first)
    return site


def test_the_command_reads_the_release_and_says_that_a_change_needs_the_upgrade(site, tmp_path):
    me = deploying.RemoteProject(site.first, tmp_path, deploying.laptop(site.lab, tmp_path, site.first))
    assert me.type("swarm -p shop ps --services --status running") == "web"
    assert "host3" in me.type("swarm -p shop logs; swarm status")
    assert me.type("echo a | swarm -p shop exec web cat") == "a"
    me.write("compose.yaml", "services: {web: {image: whoami, volumes: [./www:/www]}}")
    me.write("www/index", "page")
    me.type("swarm -p new deploy --dry-run")
    if site.level < RELEASE_OBJECTS:
        for words in ("-p new deploy", "-p shop restart", "-p shop down"):
            assert "swarm upgrade" in me.type(f"swarm {words}", code=1)
    assert declared(site.first) == site.objects


def test_an_upgraded_host_can_go_back_while_others_are_old(site):
    before = containers(site.lab)
    site.new("site.yml", "--limit", "host3", "--tags", "agent")
    assert len(versions(site.lab)) == 2
    archive = site.extra(swarm_agent_archive=f".cache/{site.version}.tar.gz")
    site.new("playbooks/upgrade.yml", *archive)
    assert versions(site.lab) == {site.version} and containers(site.lab) == before


def test_the_upgrade_loses_no_request_no_container_and_no_setting(site):
    lab, second = site.lab, site.lab.host("host2")
    second.docker("run --detach --name plain --network back alpine sleep 1d")
    for host in lab:
        eventually(lambda host=host: http(host, PORT))
    before, kept = containers(lab), settings(site)
    assert len(before) == 7 and kept["UnlockKey"] and "dns_port = 7954" in kept["host3"]

    with Load(lab, PORT) as load:
        done = site.new("playbooks/upgrade.yml", "-vvv", "--diff")
        eventually(lambda: get(site.first, "/swarm-agent/v1/level")["Cluster"] == levels.CURRENT)
        check_worker(site)

    assert load.failures == [], f"of {load.asked}"
    assert containers(lab) == before
    assert (declared(site.first), settings(site)) == (site.objects, kept)
    assert get(site.first, "/swarm")["Spec"]["Labels"]["swarm.volumes"] == "managed"
    assert len(versions(lab) - {site.version}) == 1 and done.changed == {host.name: 1 for host in lab}
    assert kept["UnlockKey"] not in done.stdout
    for host in lab:
        assert kept["UnlockKey"] not in host.exec("journalctl --no-pager").out
        assert host.exec("systemctl is-active swarm-agent.socket").out == "active"
    eventually(lambda: second.engine("exec plain wget -q -O - http://api/").out)
    second.docker("rm --force plain")


def test_the_same_command_lines_then_change_nothing(site):
    assert set(site.new("playbooks/upgrade.yml").changed.values()) == {0}
    again = site.new("playbooks/services.yml", "--diff", *site.extra(**DECLARED))
    assert set(again.changed.values()) == {0}, again.stdout


def test_the_collection_of_the_release_is_refused_before_it_changes_a_stack(site):
    if site.level >= RELEASE_OBJECTS:
        pytest.skip("the release submits its stacks as this checkout does")
    stack = {"name": "shop", "definition": {"services": {"web": WEB | {"environment": {"EDITION": "2"}}}}}
    arguments = "playbooks/services.yml", *site.extra(swarm_services_stacks=[stack])
    refused = site.release.play(site.folder / "hosts.yml", *arguments, check=False)
    assert refused.returncode != 0 and OLD_CLIENT in " ".join(refused.stdout.split()), refused.stdout
    assert declared(site.first) == site.objects


def test_the_release_is_now_too_old_to_install(site):
    if site.level == levels.CURRENT:
        pytest.skip("the release has the feature level of this checkout")
    before = versions(site.lab), processes(site.lab)
    refused = site.new("site.yml", *site.extra(swarm_agent_archive=f".cache/{site.version}.tar.gz"), check=False)
    assert refused.returncode != 0 and f"but the cluster has level {levels.CURRENT}" in " ".join(refused.stdout.split())
    assert set(refused.changed.values()) == {0} and (versions(site.lab), processes(site.lab)) == before


def test_locked_managers_need_the_key(site):
    key = get(site.first, "/swarm/unlockkey")["UnlockKey"]
    managers = list(site.lab)
    for host in managers[-2:]:
        host.exec("systemctl restart swarm-agent", timeout=120)
    # The first manager runs, but has no quorum.
    before = processes(site.lab)
    refused = site.new("site.yml", "--limit", "host1", *site.extra(swarm_agent_settings={}), check=False)
    assert "a restart would lock this manager" in " ".join(refused.stdout.split()), refused.stdout
    assert set(refused.changed.values()) == {0} and processes(site.lab) == before
    done = site.new("site.yml", "-vvv", "-e", f"swarm_unlock_key={key}")
    assert key not in done.stdout
    assert {get(host, "/info")["Swarm"]["LocalNodeState"] for host in managers} == {"active"}


def test_the_backup_of_the_release_is_restored(site):
    outside(site.lab)
    site.new("playbooks/restore.yml", *site.backup)
    assert declared(site.first) == site.objects
    # Other settings make site.yml restart the restored manager, which has autolock.
    before = processes(site.lab)
    site.new("site.yml", *site.extra(swarm_agent_settings={}))
    assert set(processes(site.lab)).isdisjoint(before)
    # The other hosts have joined as new nodes. With this heartbeat, their old nodes would keep their tasks for minutes.
    present = {host.docker("info --format {{.Swarm.NodeID}}").out for host in site.lab}
    for node_id in set(site.first.docker("node ls --quiet").out.split()) - present:
        site.first.docker("node", "demote", node_id)
        eventually(lambda node_id=node_id: site.first.docker("node", "rm", "--force", node_id).code == 0)
    eventually(lambda: len(running(site.first, "worker")) == 1, timeout=120)
    check_worker(site)
    for host in site.lab:
        eventually(lambda host=host: http(host, PORT), timeout=120)
