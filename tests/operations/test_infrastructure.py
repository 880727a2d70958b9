"""An operator copies examples/infrastructure, and runs three bare hosts with nothing but ansible-core and a git URL.

The tests are the steps of one story.
"""

from __future__ import annotations

import json
import re
import socket
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from ansible_collections.swarm.lab.plugins.module_utils.releases import BARE

from tests.support.labkit import Host, Lab, run
from tests.support.laptop import UID, Laptop
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(engine=BARE, installed=False), pytest.mark.story, pytest.mark.timeout(1800)]

IMAGE = "localhost/busybox:1"
FIRST, SECOND = "first-staff-password", "second-staff-password"
STAFF_PAGES = {"shop.test": "Today's orders", "rota.shop.test": "This week's rota"}


@pytest.fixture(scope="module")
def laptop(lab: Lab) -> Iterator[Laptop]:
    with tempfile.TemporaryDirectory(prefix="laptop-", dir="/tmp") as folder:
        laptop = Laptop(Path(folder))
        laptop.create()
        laptop.install_ansible()
        laptop.write(".ssh/id_ed25519", lab.home.key.read_text(), "600")
        laptop.write(".ssh/known_hosts", lab.home.known_hosts.read_text())
        yield laptop


def edit(laptop: Laptop, name: str, pattern: str, text: str) -> None:
    edited, count = re.subn(pattern, text, (laptop.cwd / name).read_text())
    assert count == 1
    laptop.write(name, edited)


def set_in_vault(laptop: Laptop, name: str, value: str) -> None:
    laptop.run(f"""EDITOR='sed -i "s/^{name}:.*/{name}: {value}/"' ansible-vault edit group_vars/all/vault.yml""")


def visit(host: Host, name: str, path: str = "/", password: str = "") -> str:
    route = ["--noproxy", "*", "--resolve", f"{name}:443:{host.address}", "--user", f"staff:{password}"]
    return run(["curl", "--silent", "--insecure", "--max-time", "10", *route, f"https://{name}{path}"]).out


def check_site(host: Host, password: str, wrong: str) -> None:
    eventually(lambda: visit(host, "shop.test") == "Welcome to the shop", timeout=120)
    for name, page in STAFF_PAGES.items():
        eventually(lambda name=name, page=page: visit(host, name, "/staff/", password) == page, timeout=120)
        assert "401" in visit(host, name, "/staff/", wrong)


def accepts(host: Host, port: int) -> bool:
    with socket.socket() as connection:
        connection.settimeout(3)
        return connection.connect_ex((host.address, port)) == 0


def find_rota(lab: Lab) -> str:
    return lab.host("host1").docker("service ps rota --filter desired-state=running --format {{.Node}}").out


def test_the_git_url_installs_the_collection(laptop: Laptop, lab: Lab) -> None:
    repository = laptop.repository()
    run(["chown", "--recursive", str(UID), str(repository)])  # git distrusts another user's
    laptop.run(f"git -C {repository} branch -M main && cp -r {repository}/examples/infrastructure .")
    laptop.cwd /= "infrastructure"
    edit(laptop, "requirements.yml", r"https://\S+", f"file://{repository}")
    edit(laptop, "group_vars/all/main.yml", r"busybox:\S+", IMAGE)
    for number, host in enumerate(lab, 11):
        edit(laptop, "inventory.yml", f"192.0.2.{number}", host.address)
    preparation = (laptop.cwd / "README.md").read_text().partition("$ ansible-vault edit")[0]
    for line in re.findall(r"^\$ (.*)", preparation, re.MULTILINE):
        laptop.run(line)
    set_in_vault(laptop, "vault_sudo_password", "lab-password")
    set_in_vault(laptop, "vault_staff_password", FIRST)
    assert "swarm.cluster.swarm_stack" in laptop.run("ansible-doc --list swarm.cluster").out


def test_bare_hosts_become_a_site(laptop: Laptop, lab: Lab) -> None:
    laptop.run("ansible-playbook swarm.cluster.site", timeout=1200)
    lab.images("alpine")  # these hosts reach no registry, so site.yml runs in its two parts
    for host in lab:
        host.engine(f"tag alpine {IMAGE}")
    laptop.run("ansible-playbook apps.yml")
    for host in lab:
        check_site(host, FIRST, wrong=SECOND)


def test_one_run_rotates_the_secret(laptop: Laptop, lab: Lab) -> None:
    set_in_vault(laptop, "vault_staff_password", SECOND)
    printed = str(laptop.run("ansible-playbook apps.yml --diff"))
    check_site(lab.host("host1"), SECOND, wrong=FIRST)
    for text in (printed, *(host.exec("journalctl --no-pager").out for host in lab)):
        assert FIRST not in text and SECOND not in text


def test_a_deleted_port_closes(laptop: Laptop, lab: Lab) -> None:
    assert all(accepts(host, 8080) for host in lab)
    edit(laptop, "apps.yml", r" +publish: .*\n", "")
    laptop.run("ansible-playbook apps.yml")
    eventually(lambda: not any(accepts(host, 8080) for host in lab), timeout=60)


def test_a_drain_with_limit_moves_the_tasks(laptop: Laptop, lab: Lab) -> None:
    manager, worker = lab.host("host1"), find_rota(lab)
    laptop.run(f"ansible-playbook swarm.cluster.drain --limit {worker} -e swarm_node={worker}")
    assert manager.docker(f"node inspect {worker}").json[0]["Spec"]["Availability"] == "drain"
    assert {worker, find_rota(lab)} == {"host2", "host3"}
    check_site(manager, SECOND, wrong=FIRST)


def test_a_whole_run_changes_nothing(laptop: Laptop) -> None:
    recap = laptop.run("ansible-playbook site.yml").out.partition("PLAY RECAP")[2]
    assert re.findall(r"host\d .* changed=(\d+)", recap) == ["0"] * 3


def test_swarm_exact_decides_what_services_yml_leaves(laptop: Laptop, lab: Lab) -> None:
    def declare(is_exact: bool, members: list[str], **options: str) -> str:
        idle = {"image": IMAGE, "deploy": {"replicas": 0}}
        variables = {
            "swarm_exact": is_exact,
            "swarm_services_stacks": [{"name": "tools", "definition": {"services": dict.fromkeys(members, idle)}}],
            "swarm_services_declared": [{"name": "idle", "image": IMAGE, "replicas": 0, **options}],
        }
        laptop.write("declared.json", json.dumps(variables))
        return laptop.run("ansible-playbook swarm.cluster.services -e @declared.json").err

    declare(False, ["kept", "deleted"], working_dir="/deleted")
    warnings = declare(False, ["kept"])
    assert "working_dir" in warnings and "tools_deleted" in warnings
    declare(True, ["kept"])
    manager = lab.host("host1")
    assert "/deleted" not in json.dumps(manager.docker("service inspect idle").json[0]["Spec"])
    assert manager.docker("stack services tools --format {{.Name}}").lines == ["tools_kept"]
