"""The last release runs a project that it has moved from Compose, a preview, and a RabbitMQ that has messages.

`swarm upgrade` names their duties, and upgrades the hosts while clients write. The tests continue one story.
"""

import json
import shutil
import urllib.request
from types import SimpleNamespace

import pytest

from tests.releases.starts import LAST
from tests.support import deploying, server_images, used_host
from tests.support.checkouts import Checkout
from tests.support.labkit import ROOT
from tests.support.released_notes import OLD_CLIENT, installed, read_level, upgrade_under_load
from tests.support.upgrading import containers
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(installed=False), pytest.mark.story, pytest.mark.timeout(2400)]

QUEUE = """\
services:
  rabbitmq:
    image: rabbitmq:3.10
    restart: always
    volumes: [rabbitmq:/var/lib/rabbitmq]
  app:
    image: python:3.11-slim
    restart: always
    init: true
    logging: {driver: json-file}
    command: [python, /app.py]
    ports: ["8000:8000"]
    volumes: [./app.py:/app.py:ro]
volumes: {rabbitmq: {}}
"""
MESSAGES = [f"message-{number}" for number in range(20)]
DECLARED = json.dumps({"swarm_services_declared": [{"name": "worker", "image": "alpine", "args": ["sleep", "1d"]}]})


def send_message(host, message):
    urllib.request.urlopen(f"http://{host.address}:8000/rabbitmq/{message}", b"", timeout=30).close()


def list_messages(host):
    with urllib.request.urlopen(f"http://{host.address}:8000/rabbitmq", timeout=30) as answer:
        return {"messages": json.load(answer)}


@pytest.fixture(scope="module")
def site(lab, tmp_path_factory):
    notes = installed(lab, LAST, tmp_path_factory)
    first, home = notes.project.manager, notes.project.folder.parent
    notes.deploy_with_the_release()
    assert notes.write("from the release")
    notes.type_with_the_release("""swarm volume backup notes_data
        swarm preview set notes --domain preview.test --seed notes
        swarm -p notes-previews env set DB_PASSWORD=one
        mv .env ../env; swarm deploy --preview one; mv ../env .env""")
    notes.release.play(notes.inventory, "playbooks/services.yml", "-e", DECLARED)

    server_images.load(lab.home, first.name)
    queue = deploying.RemoteProject(first, home / "queue", notes.project.variables)
    queue.write("compose.yaml", QUEUE)
    shutil.copy(ROOT / "tests" / "lab" / "office" / "app.py", queue.folder)
    shutil.copytree(queue.folder, used_host.install_compose(lab.home, first.name) / "root" / "queue")
    first.exec("cd /root/queue && docker compose up --wait", timeout=600)
    queue.type(f"PYTHONPATH={notes.release.python_path} swarm deploy --allow move:queue")
    eventually(lambda: list_messages(first), 240)
    for message in MESSAGES:
        send_message(first, message)
    queue.type(f"swarm cluster add site {notes.inventory}")
    return SimpleNamespace(notes=notes, queue=queue, first=first)


def test_a_dry_run_names_the_duties_of_this_cluster_and_changes_nothing(lab, site):
    def take_stock():
        agents = [host.exec("systemctl show --property MainPID swarm-agent; ls /opt/swarm-agent").out for host in lab]
        return containers(lab), agents, read_level(site.first)

    before = take_stock()
    told = site.queue.type("swarm upgrade --cluster site --dry-run --drain --accept data,service")
    checked = Checkout().play(site.notes.inventory, "playbooks/upgrade.yml", "--check")
    assert take_stock() == before
    for text in (told, " ".join(checked.stdout.split())):
        assert "(0.11), queue_app: The logs" in text
        assert "(0.10)" not in text and "Docker Hub" not in text and "not checked" not in text
    assert told.count("Would do: Run the agent") == 3


def test_the_upgrade_restarts_no_container(lab, site):
    upgrade_under_load(lab, site.notes, lambda: site.queue.type("swarm upgrade --cluster site"))
    assert list_messages(site.first)["messages"] == MESSAGES


def test_the_duties_can_be_listed_again(site):
    assert "What you must do" not in site.queue.type("swarm upgrade --cluster site --dry-run")
    told = site.queue.type("swarm upgrade --cluster site --dry-run --since 0.9")
    assert "(0.11), queue_app: The logs" in told and "under 0.10 and 0.11" in told and "not checked" not in told


def test_a_dry_run_fails_if_the_upgrade_would(site):
    site.first.docker("service create --detach --name nowhere --constraint node.labels.none==true alpine")
    assert "would stop" in site.queue.type("swarm upgrade --cluster site --dry-run", code=1)
    site.first.docker("service rm nowhere")


def test_the_messages_survive_the_next_restart(site):
    [before] = site.queue.running("rabbitmq")
    site.queue.type("swarm restart rabbitmq")
    assert [task["id"] for task in site.queue.running("rabbitmq")] != [before["id"]]
    assert eventually(lambda: list_messages(site.first), 240)["messages"] == MESSAGES


def test_the_release_still_declares_services_but_only_the_new_command_deploys(lab, site):
    notes, before = site.notes, containers(lab)
    again = notes.release.play(notes.inventory, "playbooks/services.yml", "-e", DECLARED)
    assert set(again.changed.values()) == {0}
    assert OLD_CLIENT in site.queue.type(f"PYTHONPATH={notes.release.python_path} swarm deploy", code=1)
    notes.project.type("""sed -i 's/^TITLE = .*/TITLE = "later"/' app/web.py""")
    notes.project.type("mv .env ../env")
    previews = notes.project.type("swarm preview ls --json")
    for name in ("one", "two"):
        assert OLD_CLIENT in notes.type_with_the_release(f"swarm deploy --preview {name}", code=1)
    assert (containers(lab), notes.project.type("swarm preview ls --json")) == (before, previews)
    notes.project.type("swarm deploy --preview one; mv ../env .env")
    page = notes.project.type("swarm exec --preview one web wget -q -O - http://127.0.0.1:8000/")
    assert page.splitlines() == ["later", "- from the release"]
    assert list_messages(site.first)["messages"] == MESSAGES
