"""A recovery finds the newest backup, wherever it is: the command, the leader, and hosts with the oldest restic."""

# ruff: noqa: F811

import os
import re
import shutil

import pytest
from msgspec.structs import replace

from swarm_agent.backups.errors import BackupError
from swarm_agent.model.backup.backups import BackupState
from swarm_agent.model.objects import ManagerStatus, Node, Service
from tests.unit.backups.test_cluster_repository import cluster  # noqa: F401
from tests.unit.backups.test_offsite_copy import server, site  # noqa: F401
from tests.unit.backups.test_search import level, swarmctl  # noqa: F401

pytestmark = [pytest.mark.skipif(os.geteuid() != 0, reason="needs root"), pytest.mark.timeout(900)]


async def label(bench, **backup):
    [service] = bench.store.view().all(Service)
    labels = service.spec.labels | {f"swarm.backup.{key}": text for key, text in backup.items()}
    await bench.change(Service, service.id, spec=replace(service.spec, labels=labels))


async def put_back(bench, state):
    """As a restore of the cluster's state does."""
    await bench.store.update(lambda tx: tx.update(replace(state, version=tx.get(BackupState, "db").version)))
    bench.new_leader()


def restored_text(cluster):
    volume = cluster.bench.volume()
    return (cluster.hosts[volume.node_id].home / "backups" / volume.copy_id / "data/file").read_text()


async def test_an_unreported_copy_on_any_host_beats_an_older_reported_one(cluster, bench):
    await cluster.back_up("old")
    owner, peer, _ = cluster.roles()
    saved = bench.state()
    shutil.copytree(peer.repository, cluster.folder / "old")
    await cluster.back_up("new")
    await owner.lose()
    for number in range(4, 9):
        last = await cluster.add(f"host{number}")
    await cluster.settle(0)
    last.repository.parent.mkdir(exist_ok=True)
    peer.repository.rename(last.repository)  # neither host has looked since
    (cluster.folder / "old").rename(peer.repository)
    await put_back(bench, saved)

    said, error = await swarmctl(bench, f"recover host1 --node {peer.name} --yes", cluster.until)
    assert (error, restored_text(cluster)) == ("", "new")
    assert "in the hosts' copies" in said


async def test_a_former_repository_serves_until_the_new_one_has_a_backup(cluster, bench):
    first = await cluster.back_up("in the cluster")
    await label(bench, repository=str(cluster.folder / "shared"))
    await cluster.hosts["host1"].lose()

    said, error = await swarmctl(bench, "recover host1 --yes", cluster.until)
    assert (error, restored_text(cluster)) == ("", "in the cluster"), said
    await cluster.until(lambda: not bench.state().last.repository)  # no schedule asks for this backup
    assert bench.state().last.number > first.number and bench.health().state == "ok"


async def test_a_silent_host_is_named_instead_of_advice_to_start_empty(cluster, bench):
    saved = bench.state()
    await cluster.back_up()
    owner, peer, third = cluster.roles()
    await owner.lose()
    await peer.stop()
    await put_back(bench, saved)
    line = f"recover host1 --node {third.name} --yes"

    said, error = await swarmctl(bench, f"{line} --empty", cluster.until)
    assert f"from {peer.name}" in said and "docs/how-to/disasters.md" in error and bench.volume().generation == 1
    await peer.lose()
    said, error = await swarmctl(bench, line, cluster.until)
    assert said.index("the hosts' copies") < said.index(f"{peer.name} is down") < said.index("As a last resort")
    await peer.start()
    assert (await swarmctl(bench, line, cluster.until))[1] == ""
    assert restored_text(cluster) == "rows"


@pytest.mark.usefixtures("no_grace")
async def test_no_new_backup_expires_the_one_that_was_recovered(cluster, bench):
    await label(bench, keep="1")
    source = await cluster.back_up("one")
    await cluster.hosts["host1"].lose()
    await swarmctl(bench, "recover host1 --yes", cluster.until)
    await cluster.back_up("two")
    last = await cluster.back_up("three")
    assert bench.state().snapshots == [last, source]


@pytest.mark.usefixtures("no_grace")
async def test_after_all_hosts_are_lost_the_off_site_copy_serves_and_keeps_that_backup(site, server, bench):
    await site.back_up("old")
    await site.set(*server)
    saved = bench.state()
    source = await site.back_up("new")
    await site.copied()
    for name in ("host1", "host2"):
        await site.hosts[name].lose()
    await site.remove("host3")
    await site.add("host4")
    await bench.change(Node, "host4", manager_status=ManagerStatus())
    await put_back(bench, saved)

    (site.folder / "far").rename(site.folder / "away")
    said, _ = await swarmctl(bench, "recover host1 --empty --yes", site.until)
    assert "the off-site copy could not be read" in said and bench.volume().generation == 1
    (site.folder / "away").rename(site.folder / "far")
    said, error = await swarmctl(bench, "recover host1 --yes", site.until)
    assert (error, restored_text(site)) == ("", "new") and "in the off-site copy" in said
    await site.until(lambda: not bench.state().last.offsite)
    await site.copied()
    assert [it.number for it in bench.state().offsite.snapshots] == [source.number + 1, source.number]
    assert (await swarmctl(bench, "backups db", site.until))[0].count("in the off-site copy") == 1


async def test_the_command_in_the_error_recovers_a_backup_that_is_damaged_on_all_hosts(site, server, bench):
    await site.back_up("far")
    await site.set(*server)
    await site.hosts["host1"].lose()
    [host] = site.holders()
    for pack in host.repository.glob("data/*/*"):
        pack.write_bytes(bytes(pack.stat().st_size))
    said, error = await swarmctl(bench, f"recover host1 --node {host.name} --yes", site.until)
    [line] = re.findall(r"the same backup .*?\(swarm volume (.*?)\)", said)
    assert "1 of 1 volume not recovered" in error
    assert ((await swarmctl(bench, f"{line} --yes", site.until))[1], restored_text(site)) == ("", "far")


async def test_the_off_site_copy_of_a_former_repository_is_asked_too(site, server, bench):
    await site.back_up("far")
    await site.set(*server)
    await label(bench, repository=str(site.folder / "shared"))
    await site.hosts["host1"].lose()
    for host in site.holders():
        await host.wipe()
    said, error = await swarmctl(bench, "recover host1 --yes", site.until)
    assert (error, restored_text(site)) == ("", "far") and "in the off-site copy" in said


async def test_a_host_without_the_data_begins_no_repository(cluster, bench):
    async def vanished(*_):
        raise BackupError("the data has vanished")

    cluster.hosts["host1"].data_of = vanished
    assert "vanished" in (await cluster.job("backups")).error
    assert cluster.holders() == set()
