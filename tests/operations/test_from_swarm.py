"""Types the commands of docs/how-to/from-swarm.md: a real Swarm switches on its own hosts, and goes back."""

from __future__ import annotations

import base64
import re
import time
from collections.abc import Callable

import pytest

from tests.support.labkit import ROOT, Home, Host, Lab, run
from tests.support.playbooks import BIN, play
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(count=2, installed=False), pytest.mark.story, pytest.mark.timeout(1800)]

IMAGE = "localhost:1/alpine"  # no lookup leaves the host
KEY = base64.b64encode(bytes(range(256))).decode()
# The store needs longer to stop than the 10 s that a stopping engine gives it.
STORE = "trap 'sleep 12; echo stopped >> /data/rows; exit' TERM; httpd -h /data; while true; do sleep 1; done"
ONCE = "--constraint node.role==manager --mount source=runs,target=/runs alpine sh -c 'echo ran >> /runs/log'"
SERVICES = {
    "shop_db": "--network back --constraint node.hostname==host2 --mount source=rows,target=/data --secret key "
    f'--stop-signal TERM --stop-grace-period 60s alpine sh -c "{STORE}"',
    "web": "--env TOKEN=hunter2 --network back --publish 8080:80 --constraint node.id==FIRST alpine httpd -f",
    "slots": "--replicas 2 --mount source=slot{{.Task.Slot}},target=/data alpine sleep 1d",
    "exporter": "--mode global --network host --constraint node.labels.disk==ssd alpine sleep 1d",
    "migrate": f"--mode replicated-job --secret pin {ONCE}",
    "seed": f"--restart-condition none {ONCE}",
}
Follow = Callable[[str], None]


@pytest.fixture(scope="module")
def follow(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Follow:
    """Return a function that types the commands below a heading: `$` on this machine, and `#` on the manager."""
    folder = tmp_path_factory.mktemp("switch")
    page = (ROOT / "docs/how-to/from-swarm.md").read_text()
    page = page.replace("inventories/mine.yml", str(Home(ROOT).inventory)).replace("~/", f"{folder}/")
    page = page.replace("alpine", IMAGE)

    def type_section(heading: str) -> None:
        section = page.split(f"# {heading}\n")[1].split("\n##")[0]
        for prompt, command in re.findall(r"^ +([$#]) (.*)", section, re.MULTILINE):
            begun = time.monotonic()
            if prompt == "#":
                done = lab.host("host1").exec(f"cd /root; {command}", timeout=300)
            else:
                done = run(["sh", "-c", f"PATH={BIN}:$PATH; {command}"], cwd=ROOT, stdin="", timeout=900)
            print(f"{time.monotonic() - begun:.1f} s: {done}")
            assert KEY not in str(done)

    return type_section


def exec_in(host: Host, service: str, script: str) -> str:
    containers = eventually(lambda: host.engine(f"ps -q --filter label=com.docker.swarm.service.name={service}").lines)
    return host.engine("exec", containers[0], "sh", "-c", script, check=False).out


def await_rows(lab: Lab, *rows: str) -> None:
    """Wait until the web service reads these rows from the store, by name and across the hosts."""
    read = "timeout 3 wget -qO- tasks.shop_db/rows"  # Swarm has no VIPs on a kernel without IPVS
    eventually(lambda: tuple(exec_in(lab.host("host1"), "web", read).split()) == rows, timeout=120)


def count_runs(lab: Lab) -> int:
    return len(lab.host("host1").exec("cat /var/lib/docker/volumes/runs/_data/log", check=False).lines)


def test_the_preparation_stops_no_task(lab: Lab, follow: Follow) -> None:
    first, second = lab
    for host in lab:
        host.exec("systemctl enable --now docker")
    lab.images("alpine")
    for host in lab:
        host.engine("tag", "alpine", IMAGE)
    first.engine(f"swarm init --advertise-addr {first.address}")
    second.engine(f"swarm join --token {first.engine('swarm join-token -q worker').out} {first.address}:2377")
    first.engine("node update --label-add disk=ssd host2")
    first.engine("network create --driver overlay back")
    first.exec(f"echo {KEY} | base64 -d | docker secret create key - && printf 012345 | docker secret create pin -")
    first.engine("run --rm --volume rows:/data alpine sh -c 'echo stale > /data/rows'")
    node_id = first.engine("info --format {{.Swarm.NodeID}}").out
    for name, options in SERVICES.items():
        filled = options.replace("FIRST", node_id).replace("alpine", IMAGE)
        first.engine(f"service create --detach --no-resolve-image --name {name} {filled}")
    exec_in(second, "shop_db", "echo first > /data/rows")
    await_rows(lab, "first")
    eventually(lambda: count_runs(lab) == 2)
    first.engine("service update --detach --no-resolve-image --constraint-rm node.hostname==host2 shop_db")
    first.engine("run --detach --label com.docker.swarm.task.id=t --name anonymous -v /full -v /empty alpine sleep 1d")
    first.engine("exec anonymous touch /full/.file")
    survey = [
        str(BIN / "ansible"),
        "-i",
        str(Home(ROOT).inventory),
        "host1",
        "-m",
        "swarm.cluster.swarm_export_host_info",
    ]
    found = run(survey, cwd=ROOT, stdin="").out
    assert "/full" in found and "/empty" not in found and "/data" not in found
    first.engine("rm --force anonymous")
    before = set(second.engine("ps -q").lines)
    follow("Prepare")
    assert before <= set(second.engine("ps -q").lines)
    await_rows(lab, "first")


def test_the_switch_keeps_data_and_secrets_and_repeats_no_job(lab: Lab, follow: Follow) -> None:
    first, second = lab
    slots = {host.name: host.engine("volume ls -q --filter name=slot").lines for host in lab}
    follow("Switch")
    await_rows(lab, "first", "stopped")
    assert "".join(exec_in(second, "shop_db", "base64 /run/secrets/key").split()) == KEY
    assert second.address in exec_in(second, "exporter", "ip address")
    assert set(first.docker("service ls --format {{.Name}}").lines) == set(SERVICES)
    assert {host.name: host.engine("volume ls -q --filter name=slot").lines for host in lab} == slots
    journal = first.exec("journalctl").out
    assert "swarm_ready" in journal and "hunter2" not in journal and KEY not in journal
    assert count_runs(lab) == 2
    first.docker("service scale --detach migrate=1")
    eventually(lambda: count_runs(lab) == 3)


def test_only_a_whole_import_succeeds(lab: Lab) -> None:
    """The cluster imports its own objects, so all of them exist."""
    itself = "swarm_adopt_from=host1 swarm_adopt_socket=/run/swarm-agent/docker.sock swarm_adopt_apply=true"
    whole = play("playbooks/adopt.yml", "-e", itself)
    assert not any(whole.changed.values()) and "all objects already exist" in whole.stdout
    partial = play("playbooks/adopt.yml", "-e", itself, "-e", '{"swarm_adopt_services": ["gone"]}', check=False)
    assert partial.returncode != 0 and "The import is incomplete" in partial.stdout, partial.stdout


def test_the_way_back_keeps_what_was_written_since(lab: Lab, follow: Follow) -> None:
    exec_in(lab.host("host2"), "shop_db", "echo second >> /data/rows")
    follow("Going back")
    await_rows(lab, "first", "stopped", "second", "stopped")
    assert lab.host("host1").engine("node ls --format {{.Status}}").lines == ["Ready", "Ready"]
    assert count_runs(lab) == 3
