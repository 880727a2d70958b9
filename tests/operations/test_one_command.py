"""An unprivileged user takes three bare hosts through every verb of `swarm`, over ssh and without a clone.

The command comes from a wheel, and its next version from a git URL. The tests are the steps of one story.

    host1   root, by its address; ufw is active
    host2   a user whose sudo needs a password, on another port
    host3   a user with free sudo, by a name from ~/.ssh/config; it has two addresses, and nftables drops by default
"""

from __future__ import annotations

import re
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from swarm_agent import __version__
from tests.support.labkit import Lab
from tests.support.laptop import COMMIT, Laptop, ended
from tests.support.playbooks import play
from tests.support.quiet_faults import time_to_restart
from tests.support.upgrading import Load, containers
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(installed=False), pytest.mark.story, pytest.mark.timeout(900)]

PASSWORD = "it's {{ a }} $ecret"
INVENTORY = "~/.config/swarm/clusters/default/inventory.yml"
NEXT_VERSION = "99.0.0"
PORT = 8121
COMPOSE = """
services:
  web:
    build: .
    environment: {WORD: "${WORD}"}
    secrets: [key]
    ports: ["8121:80"]
    labels: {swarm.http.host: shop.test}
    healthcheck: {test: "wget -qO- http://127.0.0.1", interval: 2s, retries: 30}
    deploy: {replicas: 2, update_config: {monitor: 1s}}
  db:
    image: alpine
    command: sh -c 'echo db is up; exec sleep 1d'
    volumes: [data:/data]
    deploy: {update_config: {monitor: 1s}}
volumes: {data: }
secrets: {key: {file: key}}
"""
EDITION = "echo $WORD; cat /edition /run/secrets/key"
ROWS = ["imported", "piped"]
USER = """
useradd --create-home --shell /bin/bash --groups sudo keeper
install -d -o keeper -m 0700 ~keeper/.ssh
install -o keeper -m 0600 /root/.ssh/authorized_keys ~keeper/.ssh/authorized_keys
sed -i '1i echo Welcome' ~keeper/.bashrc
chpasswd
"""
OTHER_PORT = r"printf 'Port 22\nPort 2222\n' >/etc/ssh/sshd_config.d/ports.conf && systemctl restart ssh"
FREE_SUDO = "echo 'keeper ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/keeper"
SECOND_ADDRESS = "ip link add eth9 up type bridge && ip address add 192.168.199.3/24 dev eth9"
UFW = "ufw allow 22 && ufw logging off && ufw --force enable"
NFTABLES = """
table inet own {
    chain in {
        type filter hook input priority 0; policy drop;
        ct state established,related accept; iif lo accept; tcp dport 22 accept;
    }
    chain on {
        type filter hook forward priority 0; policy drop;
    }
}
"""
PROVIDER = "table netdev provider {{ chain in {{ type filter hook ingress device eth0 priority 0; {} drop; }}; }}"


def prepare(lab: Lab, laptop: Laptop) -> None:
    second, third = lab.host("host2"), lab.host("host3")
    second.exec(USER + OTHER_PORT, stdin=f"keeper:{PASSWORD}\n")
    third.exec(f"{USER}{FREE_SUDO} && {SECOND_ADDRESS}", stdin="keeper:another\n")
    lab.host("host1").exec(UFW)
    third.exec("nft -f -", stdin=NFTABLES)
    laptop.create()
    laptop.install_wheel()
    laptop.write(".ssh/lab", lab.home.key.read_text(), "600")
    laptop.write(".ssh/config", f"IdentityFile ~/.ssh/lab\nHost third\n  HostName {third.address}\n  User keeper\n")
    laptop.write("password", PASSWORD, "600")


@pytest.fixture(scope="module")
def laptop(lab: Lab) -> Iterator[Laptop]:
    with tempfile.TemporaryDirectory(prefix="laptop-", dir="/tmp") as folder:
        laptop = Laptop(Path(folder))
        prepare(lab, laptop)
        yield laptop


def init(lab: Lab) -> str:
    return f"swarm init root@{lab.host('host1').address} keeper@{lab.host('host2').address}:2222 third"


def hosts(laptop: Laptop, key: str) -> dict[str, object]:
    return {node["hostname"]: node[key] for node in laptop.run("swarm host ls --json").json}


def tasks(laptop: Laptop, key: str) -> dict[str, object]:
    return {task["Name"]: task[key] for task in laptop.run("swarm ps --json").json}


def test_init_trusts_no_unknown_host_key(laptop: Laptop, lab: Lab) -> None:
    assert "Host key verification failed" in laptop.run(init(lab), code=1).err
    assert laptop.run("swarm cluster ls --json").json == []


def test_init_asks_its_questions_and_stops_at_ctrl_c(laptop: Laptop, lab: Lab) -> None:
    terminal = laptop.terminal(init(lab))
    key = ("continue connecting", "yes")
    for question, answer in (key, key, ("sudo password of keeper", "wrong"), ("Try again", PASSWORD), key):
        terminal.expect(question)
        terminal.sendline(answer)
    terminal.expect("Run the agent")
    eventually(lambda: lab.host("host1").exec("test -e /opt/swarm-agent", check=False).code == 0, timeout=120)
    terminal.sendintr()
    assert "Run the same command again" in ended(terminal, 130)
    eventually(lambda: laptop.processes() == [])


def test_a_port_that_the_provider_closes_is_named_before_any_host_joins(laptop: Laptop, lab: Lab) -> None:
    second = lab.host("host2")
    second.exec("nft -f -", stdin=PROVIDER.format("udp dport 4789"))
    done = laptop.run(f"ANSIBLE_BECOME_PASSWORD_FILE=~/password {init(lab)}", code=1)
    second.exec("nft delete table netdev provider")
    assert f"host2 ({second.address}) does not get 4789/udp from host1, host3" in done.err
    assert done.err.count("fix: ") == 1 and "provider's firewall" in done.err
    assert "Wait for the probes of the other hosts" in done.out
    assert lab.host("host1").exec("test -e /var/lib/swarm-agent/state.json", check=False).code == 1


def test_the_same_command_finishes_with_the_users_variables(laptop: Laptop, lab: Lab) -> None:
    laptop.run(f"sed -i '/^  vars:/a\\    swarm_cluster_node_labels: {{rack: a}}  # my note' {INVENTORY}")
    terminal = laptop.terminal(init(lab))
    terminal.expect("sudo password of keeper")
    terminal.sendline(PASSWORD)
    told = ended(terminal)
    assert "keeper is now in the group docker" in told and "The cluster default is ready" in told
    laptop.run("grep --recursive --fixed-strings --file password .config", code=1)
    assert hosts(laptop, "role") == dict.fromkeys(("host1", "host2", "host3"), "manager")
    assert list(hosts(laptop, "labels").values()) == [{"rack": "a", "swarm.http.router": "true"}] * 3
    laptop.variables["ANSIBLE_BECOME_PASSWORD_FILE"] = str(laptop.home / "password")


def test_the_rules_return_after_a_reload_of_the_firewall(laptop: Laptop, lab: Lab) -> None:
    third = lab.host("host3")
    third.exec("nft -f -", stdin=f"delete table inet own\n{NFTABLES}")
    eventually(lambda: lab.host("host1").address in third.exec("nft list table inet own").out, timeout=60)


def test_a_second_init_leaves_a_running_cluster_alone(laptop: Laptop) -> None:
    assert "already in a cluster" in laptop.run("swarm init --cluster other third", code=1).err
    assert [(it["name"], it["current"]) for it in laptop.run("swarm cluster ls --json").json] == [("default", True)]


def release(laptop: Laptop, version: str) -> None:
    """Deploy a commit with another image, variable and secret."""
    laptop.run(f"echo image {version} >edition && echo WORD={version} >.env && echo key {version} >key && {COMMIT}")
    deployed = laptop.run("swarm deploy")
    assert "cluster default" in deployed.out + deployed.err


def test_a_project_is_deployed_and_looked_after(laptop: Laptop, lab: Lab) -> None:
    lab.images("alpine", "whoami")
    laptop.write("shop/compose.yaml", COMPOSE)
    laptop.cwd = laptop.home / "shop"
    laptop.write("Dockerfile", "FROM whoami\nCOPY edition /edition\n")
    laptop.run("git init")
    release(laptop, "one")
    assert "WORD: one" in laptop.run("swarm config").out
    assert tasks(laptop, "State") == dict.fromkeys(("db.1", "web.1", "web.2"), "running")
    assert "db is up" in laptop.run("swarm logs db").out
    assert laptop.run(f"swarm run web sh -c '{EDITION}; exit 7'", code=7).lines == ["one", "image one", "key one"]
    shell = laptop.terminal("swarm exec db sh")
    shell.expect("# ")
    shell.sendline("test -t 0 && exit 3")
    ended(shell, 3)
    before = tasks(laptop, "ID")
    laptop.run("swarm restart db")
    assert [name for name, id_ in tasks(laptop, "ID").items() if id_ != before[name]] == ["db.1"]


def test_a_rollback_restores_image_variable_and_secret_and_loses_no_request(laptop: Laptop, lab: Lab) -> None:
    release(laptop, "two")
    assert laptop.run(f"swarm exec web sh -c '{EDITION}'").lines == ["two", "image two", "key two"]
    with Load(lab, PORT) as load:
        laptop.run("cd && swarm -p shop rollback --yes")
    assert load.failures == []
    assert laptop.run(f"swarm exec web sh -c '{EDITION}'").lines == ["one", "image one", "key one"]
    history = laptop.run("swarm history --json").json
    assert [(it["Result"], it["Restores"]) for it in history] == [("succeeded", 0), ("succeeded", 0), ("succeeded", 1)]
    assert "traveller" in history[1]["User"] and laptop.run("git rev-parse HEAD").out[:7] == history[1]["Commit"][:7]


def test_data_goes_in_and_out(laptop: Laptop) -> None:
    laptop.write("~/old/rows", "imported\n")
    laptop.run("swarm volume import --yes shop_data ~/old")
    eventually(lambda: tasks(laptop, "State")["db.1"] == "running")
    laptop.run("echo piped | swarm exec db sh -c 'cat >>/data/rows'")
    assert laptop.run("swarm volume export shop_data ~/new >&2 && cat ~/new/rows").lines == ROWS


def test_the_commands_for_the_cluster_work_from_afar(laptop: Laptop) -> None:
    for command, expected in {
        "--version": __version__,
        "completion bash": "complete ",
        "status": "shop_web",
        "top": "host3",
        "explain shop_db": "shop_db",
        "members": "host2",
        "mesh": str(PORT),
        "limits": "services",
        "image ls": "shop",
        "route ls": "shop.test",
        "volume ls": "shop_data",
    }.items():
        assert expected in laptop.run(f"swarm {command}").out
    laptop.run("swarm rebalance")
    assert "shop_web" in laptop.run("swarm update pause shop_web", code=1).err  # no update is running
    laptop.run("swarm state save --key-file ~/password ~/state && swarm state check --key-file ~/password ~/state")
    page = laptop.terminal("swarm ui --port 0")
    page.expect(r"http://127\S+token=[\w-]+(?=[^\w-])")
    shown = laptop.run(f"curl --silent --fail --location --noproxy '*' --cookie '' {page.after}").out
    assert "shop_web" in shown and '"restores":1' in shown
    page.sendintr()
    ended(page)


def test_the_next_version_from_git_upgrades_the_hosts(laptop: Laptop, lab: Lab) -> None:
    laptop.install_from_git(__version__, NEXT_VERSION)
    before = containers(lab)
    with time_to_restart(lab.host("host1")):
        laptop.run("swarm upgrade")
    assert set(hosts(laptop, "agent").values()) == {NEXT_VERSION} and containers(lab) == before
    laptop.run(f"{laptop.programs}/python -m zipfile --extract {laptop.folder}/*.whl ~/earlier")
    assert "Upgrade the command first" in laptop.run("PYTHONPATH=~/earlier swarm init", code=1).err


def test_the_playbook_finds_nothing_to_change_with_the_same_inventory(laptop: Laptop) -> None:
    settings = "ANSIBLE_PIPELINING=1 ANSIBLE_SSH_ARGS='-oControlMaster=auto -oControlPersist=5'"
    done = laptop.run(f"{settings} {laptop.programs}/ansible-playbook -i {INVENTORY} swarm.cluster.site")
    assert set(re.findall(r"changed=(\d+)", done.out)) == {"0"} and "WARNING" not in done.err


def test_the_verbs_work_while_the_first_manager_is_dead(laptop: Laptop, lab: Lab) -> None:
    if tasks(laptop, "Host")["db.1"] != "host3":
        laptop.run("swarm volume move shop_data host3")
    lab.host("host1").kill()
    assert f"cannot reach ssh://root@{lab.host('host1').address}" in laptop.run("swarm ps").err
    eventually(lambda: hosts(laptop, "state")["host1"] == "down", timeout=90)

    assert "Cluster default" in laptop.run("swarm host drain third").out
    assert tasks(laptop, "Host")["db.1"] == "host2" and laptop.run("swarm exec db cat /data/rows").lines == ROWS
    laptop.run("swarm host activate host3")
    assert "continuing without it" in laptop.run("swarm host add --manager third").err  # as after an interruption
    assert "a quorum needs 2" in laptop.run("swarm host rm host2", code=1).err
    laptop.run("swarm host rm host1")
    assert hosts(laptop, "availability") == {"host2": "active", "host3": "active"}
    text = laptop.run(f"cat {INVENTORY}").out
    assert "host1" not in text and "{rack: a}  # my note" in text


def test_a_host_is_added_and_a_running_one_removed(laptop: Laptop, lab: Lab) -> None:
    first = lab.host("host1")
    first.start()
    eventually(lambda: first.docker("swarm leave --force", check=False, timeout=120).code == 0, timeout=180)
    first.exec("nft -f -", stdin=PROVIDER.format("tcp dport 443"))
    added = laptop.run(f"swarm host add root@{first.address}")
    assert f"does not reach the router of host1 at {first.address}: 443/tcp (no answer)" in added.err
    laptop.run("swarm host rm host2")
    for host, listing in ((first, "ufw show added"), (lab.host("host3"), "nft list table inet own")):
        rules = host.exec(listing).out
        assert {it.name for it in lab if it.address in rules} == {"host1", "host3"} - {host.name}
    assert hosts(laptop, "role") == {"host1": "worker", "host3": "manager"}
    assert laptop.run("swarm cluster ls --json").json[0]["managers"] == ["ssh://third"]
    assert "Swarm: inactive" in lab.host("host2").docker("info").out


def test_down_keeps_the_data(laptop: Laptop, lab: Lab) -> None:
    laptop.run("swarm down")
    assert lab.host("host3").docker("service ls --quiet").lines == []
    assert laptop.run("swarm volume export shop_data - | tar -xO").lines == ROWS
    eventually(lambda: laptop.processes() == [])


def test_a_reset_takes_the_clusters_rules_out_of_the_firewalls(lab: Lab) -> None:
    def with_rules() -> list[str]:
        listing = "{ ufw show added; nft list table inet own; } | grep swarm"
        return [host.name for host in lab if host.exec(listing, check=False).out]

    assert with_rules() == ["host1", "host3"]
    play("playbooks/reset.yml", "-e", "swarm_reset_confirm=yes")
    assert with_rules() == []
