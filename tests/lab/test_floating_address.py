"""The routers' floating address, from `swarm init` to reset.yml. The tests share one cluster."""

import json
import ssl
import urllib.request
from contextlib import closing

import pytest

from swarm_agent.model.routing.routes import HEALTH_PATH
from tests.support import failover
from tests.support.clusterkit import nodes
from tests.support.failover import RANK, floating, holders
from tests.support.faults import WAIT, get
from tests.support.playbooks import play
from tests.support.routers import Clients, Connection, ask
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]

FIT, DRAINED, CUT_OFF = "90", "60", "30"
TRACES = "ls -d /etc/swarm-agent/{floating,address*} /run/swarm-address /etc/systemd/system/{,*/}swarm-address*"


@pytest.fixture(scope="module")
def user(lab, tmp_path_factory):
    user = failover.initialized(lab, tmp_path_factory.mktemp("user"))
    options = "--no-resolve-image --mode global -p 8080:80 -l swarm.http.host=web.test"
    user.manager.docker(f"service create -d --name web {options} whoami", timeout=WAIT)
    return user


@pytest.fixture
def trust(user):
    return ssl.create_default_context(cadata=eventually(lambda: user.manager.exec("swarmctl route ca").out))


@pytest.fixture
def holder(lab, user, trust):
    """The host that has the address, once all are fit for it."""
    eventually(lambda: all(host.exec(RANK).out == FIT for host in lab), WAIT)
    eventually(lambda: ask(floating(lab), "web.test", trust), WAIT)
    return eventually(lambda: only_holder(lab), WAIT)


def only_holder(lab):
    [name] = holders(lab, floating(lab).address)
    return lab.host(name)


def problem(manager):
    return get(manager, "/swarm-agent/v1/routes")["Floating"][0]["Problem"]


def site(user, address, *options, **how):
    """Run site.yml with another value."""
    inventory = f"{user.variables['XDG_CONFIG_HOME']}/swarm/clusters/lab/inventory.yml"
    variables = json.dumps({"swarm_router_address": address, "swarm_engine_daemon_options": {}})
    return play("site.yml", "-i", inventory, "-e", variables, *options, **how)


def test_published_ports_and_challenges_answer_there(lab, user, holder):
    address = floating(lab).address
    for path in (":8080/", "/.well-known/acme-challenge/token"):
        eventually(lambda path=path: urllib.request.urlopen(f"http://{address}{path}", timeout=10).read(), WAIT)
    eventually(lambda: f"{address} is on {only_holder(lab).name}" in user.type("swarm route ls"))


def test_a_restart_of_the_agent_leaves_it_in_place(lab, holder, trust):
    with closing(Connection(floating(lab), "web.test", trust)) as connection:
        connection.ask()
        holder.exec("systemctl restart swarm-agent", timeout=WAIT)
        lease = holder.exec("cat /run/swarm-address/lease").out
        eventually(lambda: int(holder.exec("cat /run/swarm-address/lease").out) > int(lease) + 3, WAIT)
        connection.ask()


def test_the_agent_does_not_take_it_for_its_own(lab, holder):
    script = (
        "from swarm_agent.identity import addresses; from swarm_agent.network.kernel import host_use; "
        "print(addresses.interfaces(), host_use.read())"
    )
    found = holder.exec("/opt/swarm-agent/current/bin/python", "-c", script).out
    assert holder.address in found
    assert floating(lab).address not in found


@pytest.mark.parametrize("unit", ["swarm-router", "swarm-agent"])
def test_it_leaves_a_host_on_which_a_part_has_stopped(lab, holder, trust, unit):
    holder.exec(f"systemctl stop {unit}")
    try:
        eventually(lambda: only_holder(lab) is not holder and ask(floating(lab), "web.test", trust), WAIT)
    finally:
        holder.exec(f"systemctl start {unit}", timeout=WAIT)


def test_it_leaves_a_drained_router_unless_all_are_drained(lab, holder):
    holder.docker(f"node update --availability drain {holder.name}")
    eventually(lambda: only_holder(lab) is not holder, WAIT)
    for host in lab:
        holder.docker(f"node update --availability drain {host.name}")
    eventually(lambda: all(host.exec(RANK).out == DRAINED for host in lab) and only_holder(lab), WAIT)
    for host in lab:
        holder.docker(f"node update --availability active {host.name}")


def test_a_killed_keepalived_leaves_no_address_and_a_stopped_one_is_reported(lab, holder):
    holder.exec("systemctl kill --signal KILL swarm-address; systemctl stop swarm-address")
    assert not holders([holder], floating(lab).address)
    eventually(lambda: f"does not run on {holder.name}" in problem(holder), WAIT)
    holder.exec("systemctl start swarm-address")


def test_it_comes_back_after_a_network_manager_has_deleted_it(lab, holder, trust):
    holder.exec(f"ip address delete {floating(lab).address}/32 dev eth0")
    eventually(lambda: only_holder(lab) and ask(floating(lab), "web.test", trust), WAIT)


def test_the_check_passes_if_loopback_counts_as_a_load_balancer(holder):
    holder.exec("swarmctl route set trusted_proxies=127.0.0.1 proxy_protocol=on access_log=on")
    eventually(lambda: holder.exec("curl -s http://127.0.0.1/", check=False).code, WAIT)
    holder.exec("/etc/swarm-agent/floating/check")
    assert "swarm-router/health" not in holder.exec("journalctl -u swarm-router --since -1min").out
    holder.exec("swarmctl route set trusted_proxies= proxy_protocol= access_log=")


def test_clients_do_not_stay_with_a_standby_that_is_cut_off(lab, holder, trust):
    alone = next(host for host in lab if host is not holder)
    lab.cut(alone.name)
    try:
        eventually(lambda: holders([alone], floating(lab).address) and alone.exec(RANK).out == CUT_OFF, WAIT)
        # That host reaches only its own task.
        eventually(lambda: len({ask(floating(lab), "web.test", trust)["container"] for _ in range(6)}) == 2, 20)
    finally:
        lab.heal()


def problems(manager):
    return json.loads(manager.exec("swarmctl status --json").out)["Problems"] or []


def leader_apart_from(lab, host):
    """The leader, or None if `host` led. It then hands that over, by a restart of its agent."""
    [name] = (node["Hostname"] for node in nodes(host) if node["ManagerStatus"] == "Leader")
    if name != host.name:
        return lab.host(name)
    host.exec("systemctl restart swarm-agent", timeout=WAIT)
    return None


def health(host):
    return host.exec(f"curl -s -o /dev/null -w %{{http_code}} http://127.0.0.1{HEALTH_PATH}").out


def test_a_router_that_loses_its_link_to_a_task_gives_way_and_updates_go_on(lab, user, holder, trust):
    """The holder and the only host of "shop" lose each other. Both reach the third host."""
    third = eventually(lambda: leader_apart_from(lab, holder), WAIT)  # a host that cannot reach the leader is down
    [far] = (host for host in lab if host not in (holder, third))
    options = f"--no-resolve-image --constraint node.hostname=={far.name} -l swarm.http.host=shop.test"
    third.docker(f"service create --name shop {options} whoami", timeout=WAIT)
    try:
        eventually(lambda: ask(holder, "shop.test", trust), WAIT)
        lab.cut(holder.name, far.name)
        [named] = eventually(lambda: [it for it in problems(third) if it["kind"] == "link"], WAIT)
        assert holder.name in named["text"] and far.name in named["text"]
        assert f"{holder.name} may be unable to reach any task of shop" in named["reason"]
        eventually(lambda: only_holder(lab) is not holder and ask(floating(lab), "shop.test", trust), WAIT)
        assert [health(host) for host in (holder, far, third)] == ["503", "200", "200"]
        eventually(lambda: "is ready only on some routers" in third.exec("swarmctl explain shop").out, WAIT)
        with Clients(lab, "web.test", trust) as clients:
            third.docker("service update --force web", timeout=WAIT)
        assert clients.failures == []
        assert len({holder.http(8080)["container"] for _ in range(30)}) == 2
        lab.heal()
        eventually(lambda: health(holder) == "200" and "link" not in [it["kind"] for it in problems(third)], WAIT)
    finally:
        lab.heal()
        third.docker("service rm shop")


def test_addresses_that_cannot_work_are_refused_before_any_change(lab, user, holder):
    assert "not one IPv4 address" in user.type("swarm init --router-address 192.0.2.10/24", code=1)
    assert "has an inventory" in user.type(f"swarm init --router-address {lab.machine_address}", code=1)
    for address, reason in ((lab.machine_address, "already has"), (holder.address, "this host's own address")):
        played = site(user, address, check=False)
        assert played.returncode
        assert reason in played.stdout
        assert not any(played.changed.values())


@pytest.mark.ends_lab
def test_it_works_beside_a_firewall_and_another_keepalived_and_gives_all_back(lab, user, holder):
    host, theirs = next(host for host in lab if host is not holder), lab.home.load().network[201]
    same_id = host.exec("grep virtual_router_id /etc/swarm-agent/floating/keepalived.conf").out
    config = f"vrrp_instance own {{\ninterface eth0\n{same_id}\nversion 3\nvirtual_ipaddress {{\n{theirs}\n}}\n}}\n"
    host.exec("cat > /etc/keepalived/keepalived.conf && systemctl start keepalived", stdin=config)
    host.exec("for port in 22 2377 7946 4789; do ufw allow $port; done; ufw logging off; ufw --force enable")
    eventually(lambda: "do not receive each other's packets" in problem(holder) or only_holder(lab) is host, WAIT)
    changed = site(user, floating(lab).address, "-e", "swarm_cluster_address=eth0").changed
    assert [name for name, count in changed.items() if count] == [host.name]
    holder.docker(f"node update --availability drain {host.name}")
    eventually(lambda: only_holder(lab) is not host, WAIT)

    site(user, "", "--limit", host.name)
    assert host.exec("bash", "-c", f"{TRACES}; ufw status | grep -F 224.0.0.", check=False).out == ""
    assert holders(lab, theirs) == [host.name]

    assert holders(lab, floating(lab).address)
    play("playbooks/reset.yml", "-e", "swarm_reset_confirm=yes")
    assert not holders(lab, floating(lab).address)
    traces = f"{TRACES} /etc/systemd/system/swarm-router.service /run/swarm-router"
    assert [host.exec("bash", "-c", traces, check=False).out for host in lab] == [""] * 3
