"""Preflight on a host that already serves: it names what it finds, and its advice destroys nothing."""

from __future__ import annotations

from ansible_collections.swarm.cluster.plugins.module_utils import hostfacts, preflight, router_host

from .test_plans import GOOD

PORTS = [("tcp", 2377), ("tcp", 7946), ("udp", 7946), ("udp", 4789), ("udp", 4790)]
LISTENING = {"2377/tcp": "dockerd", "7946/tcp": "dockerd", "7946/udp": "dockerd", "4789/udp": "the kernel"}
SWARM = {**GOOD, "engine_in_swarm": True, "listening": LISTENING}


def test_a_live_swarm_is_one_finding_that_names_the_guide() -> None:
    [found] = preflight.host_findings(SWARM, PORTS)
    assert "docs/how-to/from-swarm.md" in found["fix"] and "--force" not in found["fix"]


def test_a_live_swarm_may_get_the_agent() -> None:
    assert preflight.host_findings({**SWARM, "install_only": True}, PORTS) == []


def test_a_port_that_the_switch_will_not_free_is_found_beforehand() -> None:
    facts = {**SWARM, "install_only": True, "listening": {**LISTENING, "4790/udp": "the kernel"}}
    [found] = preflight.host_findings(facts, PORTS)
    assert "4790/udp" in found["found"] and "stop" not in found["fix"]


def test_a_full_disk_does_not_cost_the_stopped_containers() -> None:
    [found] = preflight.host_findings({**GOOD, "disk_free": 0}, PORTS)
    assert "prune" not in found["fix"]


def test_a_published_port_is_named_after_its_container() -> None:
    proxy = {
        "Names": ["/shop-proxy-1"],
        "Labels": {"com.docker.compose.project": "shop"},
        "Ports": [{"PrivatePort": 8080, "PublicPort": 80, "Type": "tcp"}, {"PrivatePort": 443, "Type": "tcp"}],
    }
    holders = hostfacts.find_container_ports([proxy])
    assert holders == {"80/tcp": "the container shop-proxy-1 of the Compose project shop"}
    assert router_host.gather(holders)["holders"]["80/tcp"] == holders["80/tcp"]
