"""Three managers: what `explain --lose` predicts, what happens when that host loses power, and who is told."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from tests.support.browserkit import PATIENCE, browser, opened, served
from tests.support.clusterkit import nodes, task_containers
from tests.support.deploying import Project, project_cluster
from tests.support.mail import mail_server
from tests.support.routers import ask, routers
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.story, pytest.mark.timeout(900)]

PROJECT = """
services:
  db: {image: whoami, volumes: [data:/data]}
  built: {build: .}
  after: {image: whoami, depends_on: [db]}
  tied: {image: whoami, deploy: {placement: {constraints: [node.hostname==host1]}}}
  web:
    image: whoami
    deploy:
      placement: {max_replicas_per_node: 1}
      labels: {swarm.http.host: "one.test,two.test", swarm.http.port: 80}
volumes: {data: }
"""


@pytest.fixture(scope="module")
def trust(lab, tmp_path_factory):
    """Everything runs on host1, which leads. `web` runs on all hosts."""
    first = project_cluster(lab)
    with routers(first, list(lab)[:2]) as trust:
        for name in ("host2", "host3"):
            first.docker(f"node update --role manager --availability pause {name}")
        eventually(lambda: [node["ManagerStatus"] for node in nodes(first)].count("Reachable") == 2, timeout=120)
        for host in lab:
            names = f"{first.address} one.test\n{lab.host('host2').address} two.test\n"
            host.exec("cat >> /etc/hosts", stdin=names)
        project = Project(first, tmp_path_factory.mktemp("lost") / "shop")
        project.write("compose.yaml", PROJECT)
        project.write("Dockerfile", "FROM whoami\nENV BUILT=here\n")
        assert project.deploy().splitlines()[-1].startswith("Losing host1 would cost all data of volume shop_data")
        for name in ("host2", "host3"):
            first.docker(f"node update --availability active {name}")
        first.docker("service scale shop_web=3", timeout=180)
        first.docker("swarm update --dispatcher-heartbeat 5s")
        yield trust


@pytest.fixture(scope="module")
def box(lab, trust):
    with mail_server(lab.machine_address) as box:
        follower = lab.host("host3")
        follower.exec("swarmctl notify set - --after 10s", stdin=box.address)
        follower.exec("swarmctl notify test")
        assert box.subjects == ["[swarm] Test"]
        yield box


def told(box, start):
    return sum(subject.startswith(f"[swarm] {start}") for subject in box.subjects)


def test_the_first_screen_leads_to_the_findings(lab, trust):
    with served(lab.host("host2")) as address, browser() as chrome:
        page = opened(chrome, address)
        page.get_by_role("link", name="Losing host1 would cost").click()
        expect(page.get_by_text("volume shop_data has no backup on another host")).to_be_visible(timeout=PATIENCE)
        page.get_by_role("link", name="About this host").first.click()
        expect(page.get_by_role("heading", name="If this host is lost")).to_be_visible(timeout=PATIENCE)
        assert page.faults == []


def test_the_loss_of_the_leader_goes_as_predicted_and_is_reported(lab, trust, box):
    first, *others = lab
    assert "bad      one.test points only to this host" in others[0].exec("swarmctl explain --lose").out
    [loss] = others[0].exec("swarmctl explain --lose host1 --json").json["Hosts"]
    tasks = {one["Name"]: one["Tasks"] for one in loss["Findings"] if one["Kind"] == "service"}
    assert tasks == {"shop_db": 0, "shop_after": 0, "shop_tied": 0, "shop_built": 1, "shop_web": 2}
    assert {one["Name"] for one in loss["Findings"] if one["Severity"] == "ok"} == {"", "shop_built", "two.test"}

    first.kill()

    eventually(lambda: told(box, "host1: the host is down"), timeout=180)
    eventually(lambda: {it: sum(len(task_containers(host, it)) for host in others) for it in tasks} == tasks, 120)
    assert ask(others[0], "two.test", trust)
    assert "is down already" in others[0].exec("swarmctl explain --lose host1", check=False).err


def test_a_lost_quorum_is_reported_and_the_next_leader_repeats_nothing(lab, box):
    leader = next(node["Hostname"] for node in nodes(lab.host("host2")) if node["ManagerStatus"] == "Leader")
    [last] = {"host2", "host3"} - {leader}
    assert f"Losing {leader} would cost the quorum" in lab.host(last).exec(f"swarmctl explain --lose {leader}").out
    lab.host(leader).kill()
    lab.host(last).exec("systemctl restart swarm-agent", timeout=120)  # as after a power cut that only one survives
    quorum, host = f"{last}: this manager has lost the quorum", "host1: the host is down"
    eventually(lambda: told(box, quorum), timeout=120)
    lab.host(leader).start()
    eventually(lambda: told(box, f"Ended: {quorum}"), timeout=120)
    lab.host("host1").start()
    eventually(lambda: told(box, f"Ended: {host}"), timeout=300)
    assert (told(box, quorum), told(box, host)) == (1, 1)
