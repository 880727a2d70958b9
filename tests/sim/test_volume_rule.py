"""The ways in which a task starts or moves. The world checks each write, so no test passes on empty or older data."""

from __future__ import annotations

import re

import pytest
from msgspec.structs import replace

from swarm_agent.manager.orchestrator import rebalance
from swarm_agent.manager.volumes import unmanaged
from swarm_agent.model.errors import FailedPrecondition, InvalidArgument
from swarm_agent.model.objects import Service
from swarm_agent.model.specs import Global, Replicated, ReplicatedJob, ServiceMode

from .volume_world import simulate


def simulated(scenario):
    def test():
        simulate(scenario)

    return test


@simulated
async def test_a_task_waits_for_its_lost_host(world):
    host = await world.start("db", "data")
    host.cut()
    await world.until(lambda: re.search(rf"{host.name}.* down", world.reason("db")))
    with pytest.raises(FailedPrecondition, match=r"volumes data\b.*swarm volume"):
        await world.remove_node(host)
    host.mend()
    await world.until(lambda: world.live("db")[0].id in host.containers)


@simulated
async def test_a_second_replica_waits_even_if_the_api_did_not_refuse_it(world):
    host = await world.start("db", "data")

    def scale_without_checks(tx):
        (service,) = tx.all(Service)
        two = ServiceMode(replicated=Replicated(replicas=2))
        tx.update(replace(service, spec=replace(service.spec, mode=two)))

    await world.store.update(scale_without_checks)
    await world.until(lambda: "swarm.volumes=shared" in world.reason("db"))
    assert world.running("db") == [host.name]


@simulated
async def test_several_copies_are_listed_and_the_user_chooses(world):
    world.hosts["host1"].disk.data["data"] = 3
    world.hosts["host3"].disk.data["data"] = world.writes["data"] = 7
    await world.create("db", "data")
    await world.until(lambda: "host1 (1 kB, changed 2025-01-02 03:04:05 UTC), host3 (" in world.reason("db"))
    await world.adopt("data", world.hosts["host3"])
    await world.until(lambda: world.writes["data"] > 7)
    assert world.hosts["host1"].disk.data == {"data": 3}


@simulated
async def test_the_label_adopts_without_a_restart_and_its_removal_releases_nothing(world):
    await world.label_cluster({"swarm.volumes": "local"})
    host = await world.start("db", "data", label="")
    before = set(host.containers)
    await world.update("db", "data")
    await world.wait(5)
    assert (world.info("data").hostname, set(host.containers)) == (host.name, before)
    await world.update("db", "data", label="")
    await world.moved("data", world.others(host)[0])
    assert world.running("db") == [world.others(host)[0].name]


@simulated
async def test_a_drain_moves_services_that_share_volumes_together(world):
    host = await world.start("db", "data", restart="none")
    assert await world.start("app", "data:ro", "files") is host
    await world.set_node(host, availability="drain")
    await world.until(lambda: world.running("db") == world.running("app") not in ([], [host.name]))


@simulated
async def test_data_outlives_its_service_and_its_slot_until_it_is_deleted(world):
    await world.start("db", "d{{.Task.Slot}}", replicas=3)
    assert len(set(world.running("db"))) == 3
    await world.update("db", "d{{.Task.Slot}}", replicas=1)
    await world.until(lambda: [task.slot for task in world.live("db")] == [1])
    await world.remove("db")
    await world.wait(3)
    await world.start("db", "d{{.Task.Slot}}", replicas=2)
    await world.remove_volume("d3")
    assert not any("d3" in host.disk.data for host in world.hosts.values())


@simulated
async def test_an_update_to_constraints_that_exclude_the_owner_waits_for_a_move(world):
    host = await world.start("db", "data")
    other = world.others(host)[0]
    await world.update("db", "data", on=[f"node.hostname=={other.name}"])
    await world.wait(10)
    assert world.running("db") == [host.name]
    await world.moved("data", other)
    assert world.running("db") == [other.name]


@simulated
async def test_a_restored_store_does_not_start_the_task_on_the_old_copy(world):
    host = await world.start("db", "data")
    backup, other = world.snapshot(), world.others(host)[0]
    await world.moved("data", other)
    await world.restore(backup)
    await world.until(lambda: re.search(rf"{other.name} .*newer", world.info("data").problem))
    await world.adopt("data", other)
    await world.wait(10)
    assert world.running("db") == [other.name]


@simulated
async def test_a_host_that_joins_again_gets_its_volume_on_command(world):
    host = await world.start("db", "data")
    host.power_off()
    again = await world.join(host.name, host.disk)
    await world.until(lambda: re.search(r"joined.*swarm volume adopt", world.reason("db")))
    await world.adopt("data", again)
    await world.until(lambda: again.containers)
    await world.wait(1)


@simulated
async def test_an_old_copy_expires(world):
    await world.label_cluster({"swarm.volumes": "managed", "swarm.volumes.keep_old": "20s"})
    host = await world.start("db", "data", label="")
    await world.moved("data", world.others(host)[0])
    assert host.disk.aside
    await world.until(lambda: not host.disk.aside)


@simulated
async def test_a_task_without_the_default_prefers_its_data_and_is_reported_when_it_leaves(world):
    await world.label_cluster({"swarm.volumes": "local"})
    world.unchecked.add("data")
    host = await world.start("db", "data", label="")
    service = await world.update("db", "data", label="", force=True)
    await world.wait(10)
    assert world.running("db") == [host.name]
    assert [it.volume for it in unmanaged.drain_warnings(world.view, host.node_id)] == ["data"]
    await world.set_node(host, availability="drain")
    await world.wait(10)
    assert [it.hostname for it in unmanaged.warnings_of(world.view, service) if it.left] == [host.name]


@simulated
async def test_specs_that_break_the_rule_are_refused(world):
    with pytest.raises(InvalidArgument, match=r"2 tasks .* data .*swarm\.volumes=shared"):
        await world.create("db", "data", replicas=2)
    with pytest.raises(InvalidArgument, match="global service"):
        await world.create("db", "data", mode=ServiceMode(global_=Global()))
    with pytest.raises(InvalidArgument, match=r"Node\.ID.*templates"):
        await world.create("db", "d{{.Node.ID}}")
    await world.start("web", "files", label="shared", replicas=2)
    assert len(set(world.running("web"))) == 1


@simulated
async def test_one_replica_on_a_shared_volume_runs_throughout_an_update(world):
    await world.start("web", "files", label="shared", replicas=2)
    old_ids = {task.id for task in world.live("web")}
    await world.update("web", "files", label="shared", replicas=2, force=True)
    running_counts = []

    def is_updated():
        running_counts.append(len(world.running("web")))
        return running_counts[-1] == 2 and old_ids.isdisjoint(task.id for task in world.live("web"))

    await world.until(is_updated)
    assert min(running_counts) == 1


@simulated
async def test_an_old_copy_stays_for_good_once_the_data_is_replaced(world):
    world.unchecked.add("data")
    await world.label_cluster({"swarm.volumes.keep_old": "20s"})
    host = await world.start("db", "data")
    other = world.others(host)[0]
    await world.moved("data", other)
    del other.disk.data["data"]
    other.kill_containers()
    await world.until(lambda: world.info("data").state == "missing")
    await world.wait(30)
    assert host.disk.aside and not world.running("db")
    with pytest.raises(FailedPrecondition, match="without data"):
        await world.adopt("data", other, empty=True)
    await world.adopt("data", other, empty=True, force=True)
    await world.wait(30)
    assert host.disk.aside and world.running("db") == [other.name]


@simulated
async def test_a_job_follows_its_volume_and_a_full_target_stops_nothing(world):
    await world.create("job", "data", mode=ServiceMode(replicated_job=ReplicatedJob()))
    await world.until(lambda: world.running("job"))
    host = world.hosts[world.running("job")[0]]
    before, (full, other) = set(host.containers), world.others(host)
    full.full = True
    await world.move("data", full)
    await world.until(lambda: world.info("data").last_move)
    assert (world.info("data").last_move.error, set(host.containers)) == (f"{full.name}: no space left", before)
    await world.moved("data", other)
    assert world.running("job") == [other.name]


@simulated
async def test_a_task_waits_when_its_owner_stops_meeting_its_constraints(world):
    host = await world.start("db", "data", on=["node.labels.old!=yes"])
    await world.set_node(host, labels={"old": "yes"})
    await world.until(lambda: re.search(rf"data .*{host.name}.* constraint", world.reason("db")))
    await world.moved("data", world.others(host)[0])
    assert world.running("db") == [world.others(host)[0].name]


@simulated
async def test_a_drain_without_a_target_stops_the_task_and_says_why(world):
    host = await world.start("db", "data", on=["node.hostname==host2"])
    await world.set_node(host, availability="drain")
    await world.until(lambda: not world.running("db") and "drained host2" in world.info("data").problem)
    await world.set_node(host, availability="active")
    await world.until(lambda: world.running("db") == ["host2"])


@simulated
async def test_a_released_volume_keeps_its_data_and_can_be_adopted_again(world):
    host = await world.start("db", "data")
    await world.remove("db")
    await world.wait(3)
    await world.remove_volume("data", keep_data=True)
    assert host.disk.data["data"] == world.writes["data"]
    assert await world.start("db", "data") is host


@simulated
async def test_a_task_still_waits_after_its_owner_was_removed_with_consent(world):
    host = await world.start("db", "data")
    host.power_off()
    await world.until(lambda: re.search(r"volume data .* down", world.reason("db")))
    await world.set_node(host, labels={"swarm.volumes": "abandon"})
    await world.remove_node(host)
    await world.wait(30)
    assert world.info("data").state == "unavailable"
    assert not any("data" in other.disk.data for other in world.others(host))


@simulated
async def test_rebalancing_skips_a_service_that_follows_a_volume_without_the_label(world):
    await world.label_cluster({"swarm.volumes": "local"})
    await world.start("db", "data")
    service = await world.update("db", "data", label="")
    assert "swarm volume move" in rebalance.why_not(service, world.live("db"), explicit=True)


@simulated
async def test_a_volume_that_the_hosts_define_with_options_has_no_owner(world):
    """As after `docker volume create --opt type=nfs` on each host."""
    world.unchecked.add("data")
    for host in world.hosts.values():
        host.disk.external.add("data")
        host.disk.data["data"] = 0
    await world.create("db", "data")
    await world.until(lambda: world.running("db"))
    host = world.hosts[world.running("db")[0]]
    with pytest.raises(FailedPrecondition, match=r"data .*no owner"):
        await world.move("data", world.others(host)[0])
    host.power_off()
    await world.until(lambda: world.running("db"))
    assert world.info("data").state == "external"
    assert not any(host.disk.markers or host.disk.aside for host in world.hosts.values())


@simulated
async def test_a_volume_without_a_stack_belongs_to_the_first_one_that_defines_it(world):
    for service, stack, owner in (("plain", "", ""), ("shop_db", "shop", "shop"), ("blog_db", "blog", "shop")):
        await world.start(service, "data", stack=stack)
        await world.remove(service)
        await world.wait(3)
        assert world.info("data").stack == owner
