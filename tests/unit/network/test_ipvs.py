"""The IPVS balancer's plan for ports and VIPs, and its netlink encoding."""

from __future__ import annotations

import pytest

from swarm_agent.network.choice import choose
from swarm_agent.network.kernel.ipvs import encoded, is_ours
from swarm_agent.network.plan.diff import Set, additions
from swarm_agent.network.plan.frontends import Backends, FrontendPort, Target, Vip
from swarm_agent.network.plan.ipvs_balancer import add_frontends, numbers
from swarm_agent.network.plan.names import LOCAL, PUBLISHED_BIT, VIP_BIT, VIP_TABLE
from swarm_agent.network.plan.state import EngineNetwork, KernelState
from swarm_agent.system.netlink import pack

A, B, C = ((f"10.0.0.{number}", 80) for number in (3, 4, 5))
NETWORK = EngineNetwork("net", "net", "swb-net", "10.0.1.0/24", "10.0.1.2", "", 1450)
VIP = Vip("net", "10.0.1.9")


def port(*targets: Target, draining: tuple[Target, ...] = (), protocol: str = "tcp") -> tuple[FrontendPort, Backends]:
    return FrontendPort(protocol, 8080), Backends(targets, draining)


def balance(ports: list[tuple[FrontendPort, Backends]], vips: list[tuple[Vip, Backends]]) -> KernelState:
    state = KernelState(networks={"net": NETWORK})
    add_frontends(state, dict(ports), dict(vips))
    return state


def test_a_port_is_one_mark_and_one_service_however_many_tasks_it_has() -> None:
    few, many = (balance([port(*tasks)], []) for tasks in ((A,), (A, B, C)))
    (mark,) = many.services
    assert mark & PUBLISHED_BIT and not mark & VIP_BIT
    assert many.chains["mangle", "SWARM-PUBLISH"] == few.chains["mangle", "SWARM-PUBLISH"]
    assert many.chains["mangle", "SWARM-PUBLISH"] == (
        f"-p tcp -m tcp --dport 8080 -j MARK --set-xmark {mark:#x}/0xffffffff",
    )
    assert many.destinations == {(mark, task[0], 80): 1 for task in (A, B, C)}


def test_draining_tasks_keep_connections_and_get_no_new_ones() -> None:
    balanced = balance([port(A, draining=(B,))], [])
    assert sorted(balanced.destinations.values()) == [0, 1]
    assert {ip: weight for (_, ip, _), weight in balanced.destinations.items()} == {A[0]: 1, B[0]: 0}


@pytest.mark.parametrize(("old", "new"), [(A, B), (B, A)])
def test_a_new_task_gets_its_weight_before_the_old_one_loses_it(old: Target, new: Target) -> None:
    """IPVS refuses connections while all weights of a service are 0."""
    before, after = (
        balance([port(active, draining=(other,))], [(VIP, Backends((active,), (other,)))])
        for active, other in ((old, new), (new, old))
    )
    weights = dict(before.destinations)
    for operation in additions(before, after, "destinations"):
        weights[operation.key] = operation.value
        assert {mark for (mark, _, _), weight in weights.items() if weight} == after.services.keys()


def test_udp_clients_leave_a_draining_task_at_once() -> None:
    balanced = balance([port(A, draining=(B,), protocol="udp")], [])
    assert [ip for _, ip, _ in balanced.destinations] == [A[0]]


def test_a_port_with_only_draining_tasks_accepts_no_new_connection() -> None:
    balanced = balance([port(draining=(A,))], [])
    assert balanced.chains["mangle", "SWARM-PUBLISH"] == ()
    assert list(balanced.destinations.values()) == [0]


def test_a_vip_has_one_udp_service_and_one_for_other_protocols_on_all_ports() -> None:
    vip = VIP, Backends([("10.0.1.3", 0)])
    balanced = balance([], [vip])
    assert len(balanced.services) == 2
    assert all(mark & VIP_BIT and not mark & PUBLISHED_BIT for mark in balanced.services)
    assert {(ip, port) for _, ip, port in balanced.destinations} == {("10.0.1.3", 0)}
    assert balanced.routes == {(VIP_TABLE, "10.0.1.9/32"): (LOCAL, "lo")}


def test_a_vip_without_tasks_rejects_connections() -> None:
    balanced = balance([], [(VIP, Backends(()))])
    assert balanced.services == {}
    assert "-d 10.0.1.9/32 -j REJECT --reject-with icmp-port-unreachable" in balanced.chains["filter", "SWARM-REFUSE"]


def test_mark_numbers_are_mostly_stable_and_limited() -> None:
    keys = [f"tcp/{number}" for number in range(1000)]
    before, after = numbers(keys, 0x3FFF), numbers(keys[:-1], 0x3FFF)
    assert len(set(before.values())) == 1000
    assert sum(before[key] != after[key] for key in after) <= 2
    assert len(numbers(keys, 100)) == 100


def test_ports_that_get_no_mark_number_are_reported() -> None:
    ports = [
        (FrontendPort(protocol, number), Backends([A])) for protocol in ("tcp", "udp") for number in range(1, 10_001)
    ]
    balanced = balance(ports, [])
    assert len(balanced.services) == 0x3FFF
    assert len(balanced.problems) == 20_000 - 0x3FFF
    assert balanced.problems[0].startswith("port ")


def test_services_of_other_programs_are_not_treated_as_ours() -> None:
    assert is_ours(0x8001) and is_ours(0x6001)
    assert not is_ours(0) and not is_ours(1) and not is_ours(0x18001)


def test_messages_are_laid_out_as_the_kernel_reads_them() -> None:
    kind, fields = encoded(Set("services", 0x8001, "rr"))
    assert (kind, pack(fields)) == (1, bytes.fromhex(
        "38000180" "0600010002000000" "0800050001800000" "0700060072720000"
        "0c00070000000000ffffffff" "0800080000000000" "08000900ffffffff"
    ))  # fmt: skip
    kind, fields = encoded(Set("destinations", (0x8001, "10.0.0.3", 80), 1))
    assert kind == 5
    assert bytes.fromhex("140001000a000003000000000000000000000000") in pack(fields)
    assert bytes.fromhex("0600020000500000") in pack(fields)


def test_an_unknown_balancer_is_rejected_with_the_valid_names() -> None:
    with pytest.raises(LookupError, match=r"nftables.* auto, ipvs, iptables"):
        choose("nftables")
    assert choose("iptables")[0] == "iptables"


def test_a_balanced_packet_loses_the_mark_that_routes_it_to_this_host() -> None:
    """Regression: the kernel reroutes a packet after IPVS. The VIP's mark sent it to this host, where it was lost."""
    vip = VIP, Backends([("10.0.1.3", 0)])
    chains = balance([port(A)], [vip]).chains
    for name in ("SWARM-NEW-OUT", "SWARM-MARKED-OUT"):
        assert chains["mangle", name][0] == "-m ipvs --ipvs -g SWARM-CHOSEN"
    assert chains["mangle", "SWARM-CHOSEN"] == (
        "-j MARK --set-xmark 0x0/0xffff",
        "-m connmark --mark 0x8000/0xff00c000 -j MARK --set-xmark 0x8000/0xff00c000",
    )


def test_a_port_bound_to_addresses_wins_over_an_unbound_one_and_leaves_loopback_alone() -> None:
    bound = FrontendPort("tcp", 8080, ("10.9.0.5/32",)), Backends([A])
    chains = balance([bound, port(B)], []).chains
    first, last = chains["mangle", "SWARM-PUBLISH"]
    assert first.startswith("-p tcp") and last.startswith("-d 10.9.0.5/32 -p tcp")  # the last mark wins
    assert chains["nat", "SWARM-LOOPBACK"] == ("-p tcp -m tcp --dport 8080 -j SWARM-L-tcp-8080",)
