"""Folders that are sent as changes arrive whole: after an edit, a host's power loss and a drain."""

import json

import pytest

from tests.support.clusterkit import cluster, nodes
from tests.support.deploying import Project
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

FILES = 300
IDLE = {"image": "alpine", "command": "sleep 1d", "restart": "always", "stop_signal": "SIGKILL"}
QUICKLY = {"update_config": {"monitor": "1s"}}
SERVICES = {  # each mounts the folder that has its name
    "content": {**IDLE, "volumes": ["./content:/www:ro"], "deploy": {**QUICKLY, "mode": "global"}},
    "merged": {**IDLE, "volumes": ["./merged:/www"], "deploy": QUICKLY},
}


def deploy_edit(site, number, *services):
    """Change, add and delete one file in each service's folder, and deploy."""
    for service in services:
        site.write(f"{service}/pages/0", f"edit {number}\n")
        site.write(f"{service}/new/{number}", "new\n")
        (site.folder / service / "pages" / str(number)).unlink()
    site.deploy()


def check_files(site, service, hosts, *written):
    """Wait for one task on each host. Check that each has the project's files and the `written` ones."""
    eventually(lambda: sorted(task["node"] for task in site.running(service)) == sorted(hosts), 120)
    folder = site.folder / service
    expected = {f"./{path.relative_to(folder)}:{path.read_text().strip()}" for path in folder.glob("*/*")}
    script = "cd /www && find . -type f ! -name .swarm-files -exec grep -H . {} +"
    outputs = eventually(lambda: site.inside(service, script))
    assert [set(output.splitlines()) ^ {*expected, *written} for output in outputs] == [set()] * len(hosts)


def test_tasks_have_the_projects_files_after_edits_a_power_loss_and_a_drain(lab, tmp_path):
    manager, hosts = cluster(lab), {host.name for host in lab}
    site = Project(manager, tmp_path / "large")
    site.write("compose.yaml", json.dumps({"services": SERVICES}))
    for service in SERVICES:
        for number in range(FILES):
            site.write(f"{service}/pages/{number}", f"{service} {number}\n")
    site.deploy()
    site.inside("merged", "echo mine > /www/upload")
    volume_host = site.running("merged")[0]["node"]

    deploy_edit(site, 1, *SERVICES)
    check_files(site, "content", hosts)
    check_files(site, "merged", [volume_host], "./upload:mine")

    lost = max(hosts - {manager.name, volume_host})
    lab.host(lost).kill()
    try:
        eventually(lambda: {node["Hostname"]: node["Status"] for node in nodes(manager)}[lost] == "Down")
        deploy_edit(site, 2, "content")
    finally:
        lab.host(lost).start()
    eventually(lambda: {node["Status"] for node in nodes(manager)} == {"Ready"}, 120)
    check_files(site, "content", hosts)

    deploy_edit(site, 3, *SERVICES)
    check_files(site, "content", hosts)

    manager.docker(f"node update --availability drain {volume_host}")
    [new_host] = eventually(lambda: {task["node"] for task in site.running("merged")} - {volume_host}, 120)
    check_files(site, "merged", [new_host], "./upload:mine")
