"""reset.yml removes nothing if a host refuses, and needs no working cluster."""

RESET = ("playbooks/reset.yml", "-e", "swarm_reset_confirm=yes")


def test_no_host_leaves_if_one_refuses_the_removal_of_its_agent(fleet):
    fleet.add("one", member=True, agent_answers=[{"failed": True, "msg": "outdated folders"}])
    fleet.add("two", "workers", member=True)
    run = fleet.play(*RESET)
    assert run.code and "outdated folders" in run.text
    assert not fleet.calls("swarm_cluster") and not fleet.calls("swarm_firewall")


def test_a_manager_without_quorum_is_reset_beside_a_dead_host(fleet):
    fleet.add("one", member=True, failing=["swarm_info"])
    fleet.add("two", member=True, dead=True)
    fleet.play(*RESET)
    assert [it["host"] for it in fleet.calls("swarm_cluster") + fleet.calls("swarm_engine")] == ["one", "one"]
