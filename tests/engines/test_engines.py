"""Tests each row of the engine table in docs/reference/compatibility.md, in a minute or two.

The cluster has three hosts. `web` runs on host2 and host3 and publishes a port. `other` is on a separate network. host1
has no task of either service; on such a host, the engine's own firewall rules are most likely to interfere.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from ipaddress import IPv4Address

import pytest
from ansible_collections.swarm.lab.plugins.module_utils.image import engine_of
from ansible_collections.swarm.lab.plugins.module_utils.releases import NEWEST, OLDEST

from swarm_client.api.client import Client
from swarm_client.resources.logs import Search, purge_logs
from tests.support.clusterkit import BRIEFLY, cluster, http, running
from tests.support.labkit import Host, Lab, run
from tests.support.playbooks import play
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(engine=os.environ.get("LAB_ENGINE", OLDEST)), pytest.mark.timeout(300)]

PORT = 30080
INSIDE = 8000  # the container port of `web`; it is published under another number
PRINT_PORT = ("python3", "-c", "import os; print(os.environ['PORT'])")
WEB = ("--env", f"PORT={INSIDE}", "whoami")


@pytest.fixture(scope="module")
def first(lab: Lab) -> Host:
    """The manager, host1, with all services running.

    Each host also has three plain containers as clients. `in-front` and `in-closed` are on the overlay networks `front`
    and `closed`. `plain` is on a local network of the host's engine.
    """
    first = cluster(lab)
    first.exec("printf sesame | docker --context swarm secret create word -")
    for name in ("front", "back"):
        first.docker("network", "create", "--driver", "overlay", "--attachable", name)
    first.docker("network create --driver overlay --attachable --internal closed")
    workers = ("--detach", "--constraint", "node.role==worker", "--mode", "global")
    first.docker(
        *("service", "create", "--name", "web", "--network", "front", "--secret", "word", *workers),
        *("--publish", f"{PORT}:{INSIDE}", *WEB),
    )
    first.docker("service", "create", "--name", "other", "--network", "back", *workers, *WEB)
    first.docker("service", "create", "--name", "hidden", "--network", "closed", *workers, *WEB)
    for host in lab:
        host.engine("network", "create", "own")
        host.engine("run", "-d", "--name", "plain", "--network", "own", "alpine", "sleep", "1d")
        for network in ("front", "closed"):
            host.docker("run", "-d", "--name", f"in-{network}", "--network", network, "alpine", "sleep", "1d")
    for service in ("web", "other", "hidden"):
        eventually(lambda name=service: len(running(first, name)) == 2, timeout=60)  # type: ignore[misc]
    return first


def address(host: Host, container: str, network: str) -> str:
    """A container's address on a network."""
    form = f'{{{{(index .NetworkSettings.Networks "{network}").IPAddress}}}}'
    return host.engine("container", "inspect", "--format", form, container).out


def task(host: Host, service: str) -> str:
    """The container id of a service's task on a host."""
    return host.engine("ps", "-q", "--filter", f"label=com.docker.swarm.service.name={service}").out


def vip(first: Host, service: str, network: str) -> str:
    """A service's virtual address."""
    wanted = first.docker("network", "inspect", "--format", "{{.Id}}", network).out
    found = first.docker("service", "inspect", service).json[0]["Endpoint"]["VirtualIPs"]
    return next(item["Addr"].partition("/")[0] for item in found if item["NetworkID"] == wanted)


def asks(host: Host, container: str, place: str) -> bool:
    """Whether a container gets an HTTP response from a whoami server at `place`."""
    done = host.engine("exec", container, "timeout", "2", "wget", "-q", "-O", "-", f"http://{place}/", check=False)
    return '"container"' in done.out


def answers(lab: Lab, first: Host) -> None:
    """Check that outside clients reach every task through the published port of every host."""
    wanted = {task(lab.host(name), "web") for name in ("host2", "host3")}
    for host in lab:
        found: set[str] = set()

        def all_found(host: Host = host, found: set[str] = found) -> bool:
            found.add((http(host, PORT) or {"container": ""})["container"][:12])
            return wanted <= found

        eventually(all_found)


@pytest.mark.row("published port, from outside and from every host")
def test_a_published_port_leads_to_every_task_through_every_host(lab: Lab, first: Host) -> None:
    answers(lab, first)
    for host in lab:
        for place in ("127.0.0.1", *(other.address for other in lab)):
            host.exec(f"curl -sf -m 3 http://{place}:{PORT}/")


@pytest.mark.row("tutorial")
def test_an_image_that_one_host_built_runs_on_all(lab: Lab, first: Host) -> None:
    first.exec("printf 'FROM alpine\\nRUN echo built > /sign\\n' | docker --context swarm build -q -t built:1 -")
    first.docker(f"service create {BRIEFLY} --name built --mode global built:1 sleep 1d", timeout=120)
    for host in lab:
        assert host.engine("exec", task(host, "built"), "cat", "/sign").out == "built"
    first.docker("service", "rm", "built")


@pytest.mark.row("plain container to its own host's port")
def test_plain_containers_reach_the_port_of_their_own_host(lab: Lab, first: Host) -> None:
    answers(lab, first)
    for host in lab:
        for _ in range(4):  # tasks here and elsewhere
            assert asks(host, "plain", f"{host.address}:{PORT}"), host.name


@pytest.mark.row("names and VIPs")
def test_names_lead_to_tasks_on_every_host(lab: Lab, first: Host) -> None:
    eventually(lambda: all(asks(host, "in-front", f"web:{INSIDE}") for host in lab))
    for host in lab:
        for name in ("web", "tasks.web", vip(first, "web", "front")):
            for _ in range(4):
                assert asks(host, "in-front", f"{name}:{INSIDE}"), (host.name, name)


def reached(lab: Lab, first: Host, container: str, service: str, network: str) -> list[str]:
    """The task addresses and VIP of a service that each host's `container` can reach, as "host → address"."""
    places = [vip(first, service, network)]
    places += [address(host, task(host, service), network) for host in lab if host is not first]
    ways = [(host, place) for host in lab for place in places]
    with ThreadPoolExecutor(len(ways)) as pool:  # most of them wait for an answer that never comes
        found = list(pool.map(lambda way: asks(way[0], container, f"{way[1]}:{INSIDE}"), ways))
    return [f"{host.name} → {place}" for (host, place), answered in zip(ways, found, strict=True) if answered]


@pytest.mark.row("isolation between networks")
def test_other_networks_cannot_reach_tasks(lab: Lab, first: Host) -> None:
    for container in ("plain", "in-front"):
        assert reached(lab, first, container, "other", "back") == []


@pytest.mark.row("isolation between networks")
def test_isolation_needs_no_chains_of_the_engine(lab: Lab, first: Host) -> None:
    """Engine 29 and later have no chains that isolate networks."""
    chains = [f"DOCKER-ISOLATION-STAGE-{stage}" for stage in (1, 2)]
    for host in lab:
        host.exec("; ".join(f"if iptables -S {chain}; then iptables -F {chain}; fi" for chain in chains))
    try:
        for container in ("plain", "in-front"):
            assert reached(lab, first, container, "other", "back") == []
    finally:
        for host in lab:
            host.exec("systemctl reset-failed docker; systemctl restart docker", timeout=90)
    eventually(lambda: all(asks(host, "in-front", f"web:{INSIDE}") for host in lab))


def neighbour_asks(lab: Lab, host: Host, address: str, port: int = INSIDE) -> bool:
    """Whether this machine, the hosts' neighbour, gets an answer from an address behind a host.

    The route applies only to this machine's address in this lab, because other labs use the same container addresses.
    """
    machine = lab.machine_address
    table = str(int(IPv4Address(machine)))
    rule = ("from", machine, "to", address, "lookup", table)
    run(["ip", "route", "replace", f"{address}/32", "via", host.address, "table", table])
    run(["ip", "rule", "add", *rule])
    try:
        url = f"http://{address}:{port}/"
        return run(["curl", "-s", "--noproxy", "*", "--interface", machine, "-m", "2", url], check=False).code == 0
    finally:
        run(["ip", "rule", "del", *rule])
        run(["ip", "route", "flush", "table", table])


def open_to_neighbours(lab: Lab, first: Host) -> list[str]:
    """Addresses of `web` and its network that answer a neighbour of the hosts, as "address through host"."""
    eventually(lambda: neighbour_asks(lab, first, first.address, PORT))  # the same request reaches an open port
    found = []
    for host in lab:
        places = [vip(first, "web", "front")]
        if host is not first:
            places.append(address(host, task(host, "web"), "front"))
        found += [f"{place} through {host.name}" for place in places if neighbour_asks(lab, host, place)]
    return found


@pytest.mark.row("closed from outside")
def test_a_neighbour_cannot_reach_task_addresses_or_vips(lab: Lab, first: Host) -> None:
    assert open_to_neighbours(lab, first) == []


@pytest.mark.row("attach and connect")
def test_a_running_container_is_reachable_only_while_connected(lab: Lab, first: Host) -> None:
    first.docker("run", "-d", "--name", "joiner", "--network", "own", *WEB)
    try:
        first.docker("network connect front joiner")
        place = address(first, "joiner", "front")
        for host in lab:
            eventually(lambda host=host: asks(host, "in-front", f"{place}:{INSIDE}"))  # type: ignore[misc]
        first.docker("network disconnect front joiner")
        assert not asks(lab.host("host2"), "in-front", f"{place}:{INSIDE}")
    finally:
        first.docker("rm -f joiner")


@pytest.mark.row("internal network")
def test_an_internal_network_resolves_names_and_is_isolated(lab: Lab, first: Host) -> None:
    for host in lab:
        assert asks(host, "in-closed", f"hidden:{INSIDE}"), host.name
        assert not asks(host, "in-closed", f"{lab.host('host2').address}:{PORT}"), host.name
    assert reached(lab, first, "in-front", "hidden", "closed") == []


@pytest.mark.parametrize(
    ("network", "service"),
    [
        pytest.param("closed", "hidden", marks=pytest.mark.row("internal network")),
        pytest.param("front --dns-option ndots:2", "web", marks=pytest.mark.row("names and VIPs")),
    ],
)
def test_the_first_lookup_of_a_task_succeeds_where_the_engine_does_not_forward(
    first: Host, network: str, service: str
) -> None:
    eventually(lambda: asks(first, "in-closed", f"hidden:{INSIDE}"))
    options = f"--detach --name once --mode global-job --restart-condition none --network {network} --user 1000"
    first.docker(f"service create {options} whoami python3 -c 'import socket; socket.gethostbyname(\"{service}\")'")

    def read_ends() -> list[str]:
        words = first.docker("service ps --format {{.CurrentState}} once").out.split()
        return [word for word in words if word in ("Complete", "Failed")]

    eventually(lambda: len(read_ends()) == 3)
    assert read_ends() == ["Complete"] * 3
    first.docker("service rm once")


@pytest.mark.row("names and VIPs")
def test_a_plain_container_with_the_option_ndots_resolves_services(first: Host) -> None:
    first.docker("run -d --name dotted --network front --dns-option ndots:2 alpine sleep 1d")
    eventually(lambda: "Name:" in first.docker("exec dotted nslookup -type=a web", check=False).out)
    first.docker("rm -f dotted")


@pytest.mark.row("internal network")
def test_the_entrypoint_of_a_task_on_an_internal_network_may_change_its_resolv_conf(first: Host) -> None:
    script = "echo nameserver 127.0.0.9 >> /etc/resolv.conf && exec sleep 1d"
    options = "--detach --name editor --constraint node.role==manager --network closed --stop-signal KILL"
    first.docker("service", "create", *options.split(), "alpine", "sh", "-c", script)
    eventually(lambda: running(first, "editor"))
    assert "nameserver 127.0.0.9" in first.engine("exec", task(first, "editor"), "cat", "/etc/resolv.conf").out
    first.docker("service rm editor")
    eventually(lambda: not first.exec("ls /var/lib/docker/swarm-resolvers", check=False).out)


@pytest.mark.row("internal network")
def test_a_task_on_an_internal_network_gets_the_names_of_a_network_that_it_joins(lab: Lab, first: Host) -> None:
    """The task is new, because engine 26.1 cannot connect one that has outlived the engine's restart."""
    host = lab.host("host2")
    options = "--detach --name joiner --constraint node.hostname==host2 --network closed --stop-signal KILL"
    first.docker(f"service create {options} alpine sleep 1d")
    container = eventually(lambda: task(host, "joiner"))
    host.engine("network", "connect", "own", container)
    for name in ("plain", "hidden"):
        eventually(lambda name=name: host.engine("exec", container, "nslookup", "-type=a", name).out)
    host.engine("network", "disconnect", "own", container)
    eventually(lambda: asks(host, container, f"hidden:{INSIDE}"), timeout=20)
    first.docker("service rm joiner")


@pytest.mark.row("secrets")
def test_a_task_reads_its_secret(lab: Lab, first: Host) -> None:
    for name in ("host2", "host3"):
        host = lab.host(name)
        assert host.engine("exec", task(host, "web"), "cat", "/run/secrets/word").out == "sesame"


@pytest.mark.row("exec and logs")
def test_exec_and_logs_work_from_the_manager(lab: Lab, first: Host) -> None:
    for found in running(first, "web"):
        assert first.docker("exec", f"{found['name']}.{found['id']}", *PRINT_PORT).out == str(INSIDE)
    first.docker(
        *("service", "create", "--detach", "--name", "said", "--mode", "global"),
        "alpine",
        "sh",
        "-c",
        "echo hi; sleep 1d",
    )
    eventually(lambda: first.docker("service logs --raw said").lines == ["hi"] * 3)
    first.docker("service rm said")


@pytest.mark.row("exec and logs")
def test_logs_outlive_their_rotation_and_their_service(first: Host) -> None:
    client = Client(first.socket())
    script = "for i in $(seq 0 7); do sleep 1; seq $((i*1000+1)) $((i+1))000; done; printf '%40000s\\n' x; sleep 1d"
    lines = [*map(str, range(1, 8001)), "x".rjust(40_000)]
    limits = {"three": ("max-file=3",), "packed": ("max-file=3", "compress=true"), "one": ()}
    for name, options in limits.items():
        logging = ["--log-driver=json-file", *(f"--log-opt={option}" for option in ("max-size=100k", *options))]
        labels = "--label=com.docker.stack.namespace=kept"
        first.docker("service", "create", "-d", f"--name={name}", labels, *logging, "alpine", "sh", "-c", script)

    def read(name: str) -> tuple[list[str], list[str]]:
        search = Search(client, "kept", services=name)
        return [line.text for line in search.read_lines()], [notice.text for notice in search.notices]

    eventually(lambda: all("".join(read(name)[0]).endswith("x") for name in limits), timeout=90, every=2)
    first.docker("service rm packed one")
    assert read("three") == read("packed") == read("one") == (lines, [])

    purge_logs(client, "kept")
    first.docker("exec", "three.1", "sh", "-c", "echo later >/proc/1/fd/1")
    eventually(lambda: read("")[0] == ["later"])
    for tail in ("all", "3"):
        assert first.docker("service", "logs", "--raw", "--tail", tail, "three").lines == ["later"]
    first.docker("service rm three")


@pytest.mark.row("flushed firewall")
def test_tasks_are_reachable_after_an_external_firewall_flush(lab: Lab, first: Host) -> None:
    for host in lab:
        host.exec("iptables -P FORWARD DROP && iptables -F")
    try:
        eventually(lambda: answers(lab, first) is None)
        eventually(lambda: all(asks(host, "in-front", f"web:{INSIDE}") for host in lab))
        assert reached(lab, first, "in-front", "other", "back") == []
    finally:
        for host in lab:
            host.exec(
                "iptables -P FORWARD ACCEPT && systemctl reset-failed docker && systemctl restart docker", timeout=90
            )


@pytest.mark.row("firewall of the host (ufw)")
def test_names_and_ports_work_behind_a_firewall_that_lets_only_the_hosts_in(lab: Lab, first: Host) -> None:
    for host in lab:
        host.exec(f"ufw allow from {lab.home.load().network} && ufw --force enable")
    try:
        answers(lab, first)
        for host in lab:
            assert asks(host, "in-front", f"web:{INSIDE}"), host.name
            assert asks(host, "in-closed", f"hidden:{INSIDE}"), host.name
    finally:
        for host in lab:
            host.exec("ufw --force reset && systemctl reset-failed docker && systemctl restart docker", timeout=90)


@contextmanager
def tasks_go_on(lab: Lab, first: Host) -> Iterator[None]:
    """Check that the tasks survive the block's actions, and are still reachable and isolated afterwards."""
    eventually(lambda: len(running(first, "web")) == 2)
    before = {host.name: task(host, "web") for host in lab}
    yield
    eventually(lambda: all("Swarm: active" in host.docker("info").out for host in lab), timeout=60)
    assert {host.name: task(host, "web") for host in lab} == before
    answers(lab, first)
    for host in lab:
        eventually(lambda host=host: asks(host, "in-front", f"web:{INSIDE}"))  # type: ignore[misc]
        eventually(lambda host=host: asks(host, "plain", f"{host.address}:{PORT}"))  # type: ignore[misc]
    assert reached(lab, first, "plain", "other", "back") == []


@pytest.mark.row("engine restart")
def test_tasks_outlive_a_restart_of_their_engine(lab: Lab, first: Host) -> None:
    with tasks_go_on(lab, first):
        for host in lab:
            host.exec("systemctl reset-failed docker; systemctl restart docker", timeout=120)


@pytest.mark.row("agent restart")
def test_tasks_outlive_a_restart_of_their_agent(lab: Lab, first: Host) -> None:
    with tasks_go_on(lab, first):
        for host in lab:
            host.exec("systemctl restart swarm-agent", timeout=120)


@pytest.mark.row("in-place engine upgrade")
@pytest.mark.timeout(900)
@pytest.mark.ends_lab
def test_tasks_outlive_an_upgrade_to_the_newest_engine(lab: Lab, first: Host) -> None:
    if engine_of(lab.home.load().image) == NEWEST:
        pytest.skip("the hosts have it")
    with tasks_go_on(lab, first):
        play("playbooks/upgrade.yml", "-e", f"swarm_upgrade_engine_version={NEWEST}")
    assert open_to_neighbours(lab, first) == []
    assert {host.engine("version --format {{.Server.Version}}").out[:4] for host in lab} == {NEWEST}
