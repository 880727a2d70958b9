"""A new user follows docs/start/first-site.md and grow.md: one server, then three, a colleague and a pipeline.
Then the first server is lost.

The lab's hosts play the servers, and the stand-ins replace Docker Hub. The tests continue one story. The first one also
writes the recording that `make recording` takes.
"""

import re
from contextlib import ExitStack

import pytest

from tests.support import recording, stand_ins
from tests.support.clusterkit import nodes, running
from tests.support.labkit import ROOT
from tests.support.new_user import FIRST_SITE, GROW, OWN_NAME, User
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(installed=False), pytest.mark.story, pytest.mark.timeout(1800)]

RECORDING = ROOT / "tests" / "output" / "deploy.svg"


@pytest.fixture(scope="module")
def owner(lab):
    with ExitStack() as cleanup:
        user = User(lab, cleanup)
        user.become_owner(lab.home.key, lab.home.known_hosts)
        yield user


@pytest.fixture
def other(lab, owner):
    """Another computer. It has the command and the project, but no `.env` and no login as root."""
    with ExitStack() as cleanup:
        user = User(lab, cleanup)
        user.reader.type(f"PATH={owner.laptop.home}/.local/bin:$PATH")
        user.reader.type(f"cp -r {owner.laptop.home}/notes . && cd notes && rm .env")
        yield user


def give_variables(owner, other):
    """Pass on what `swarm access add` has printed last."""
    printed = "\n".join(line for _when, line in owner.reader.transcript)
    found = re.findall(r"^(SWARM_HOST='[^']*')\n(SWARM_KNOWN_HOSTS='[^']*')", printed, re.MULTILINE)
    other.reader.type(f"export {' '.join(found[-1])}")


def record(owner, transcript):
    lines = []
    for when, line in transcript:
        for example, address in owner.addresses.items():
            line = line.replace(address, example)
        lines.append((when, line))
    RECORDING.parent.mkdir(exist_ok=True)
    RECORDING.write_text(recording.svg(lines))


def site_on(owner, host):
    route = f"--resolve {OWN_NAME}:443:{host.address} https://{OWN_NAME}/"
    return owner.laptop.run(f"curl -sS --max-time 10 --cacert ca.pem {route}", code=None).lines


def assert_backups_are_on(owner):
    """Nobody has asked for them. The saved passwords are those that the cluster uses."""
    [volumes], [state] = (list(owner.laptop.home.glob(f"swarm-{kind}-*.key")) for kind in ("backups", "state"))
    printed = "\n".join(line for _when, line in owner.reader.transcript)
    logged = (owner.laptop.home / ".config/swarm/clusters/default/ansible.log").read_text()
    for file in (volumes, state):
        assert str(file) in printed and file.stat().st_mode & 0o777 == 0o600
        assert file.read_text().strip() not in printed + logged
    assert "notes_data" in owner.reader.type("swarm backup status")
    assert "on already" in owner.reader.type(f"swarm backup on --password-file {volumes} --state-password-file {state}")
    assert "saved" in owner.reader.type("swarm state backup")


def test_one_server_gets_a_site_with_https_and_updates_it(lab, owner):
    owner.follow(FIRST_SITE["Install the command"] + FIRST_SITE["Set up the server"])
    stand_ins.load(lab.home, "host1")
    owner.follow(FIRST_SITE["Deploy the application"] + FIRST_SITE["Open the site"])
    print(f"the commands up to the site's first answer took {owner.reader.seconds:.0f} s")
    assert len(nodes(lab.host("host1"))) == 1
    assert_backups_are_on(owner)
    begin = len(owner.reader.transcript)
    owner.follow(FIRST_SITE["Change it"])
    record(owner, owner.reader.transcript[begin:])


def test_the_site_gets_another_name(lab, owner):
    owner.follow(FIRST_SITE["Use your own name"])
    assert site_on(owner, lab.host("host1")) == ["My notes", "- buy milk"]


def test_two_more_hosts_serve_the_site_while_its_database_keeps_running(lab, owner):
    first = lab.host("host1")
    [database] = running(first, "notes_db")
    owner.follow(GROW["Add two hosts"] + GROW["Ask what a loss would cost"])
    assert sorted(node["ManagerStatus"] for node in nodes(first)) == ["Leader", "Reachable", "Reachable"]
    eventually(lambda: len({task["node"] for task in running(first, "notes_web")}) == 2, 120)
    assert [task["id"] for task in running(first, "notes_db")] == [database["id"]]
    for host in lab:
        eventually(lambda host=host: site_on(owner, host) == ["My notes", "- buy milk"], 60)


def test_a_colleague_deploys_without_the_passwords(owner, other):
    other.laptop.run("ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519")
    owner.laptop.write("colleague.pub", (other.laptop.home / ".ssh" / "id_ed25519.pub").read_text())
    owner.follow(GROW["Let a colleague deploy"])
    give_variables(owner, other)
    other.follow(GROW["On the colleague's computer"])
    other.reader.type("swarm access ls  # fails")


def test_a_pipeline_deploys_with_three_variables(lab, owner, other):
    """test_pipeline.py runs the whole workflows, with builds."""
    owner.follow(GROW["Deploy from a pipeline"])
    give_variables(owner, other)
    other.reader.type(f"export SWARM_SSH_KEY={owner.laptop.home}/ci")
    other.reader.type("sed -i 's/replicas: 2/replicas: 3/' compose.yaml && swarm deploy")
    assert len(running(lab.host("host1"), "notes_web")) == 3


def test_one_command_brings_the_site_back_after_the_first_server_is_lost(lab, owner):
    """That server has built the images, leads, and has the database. Only the others' copies of the backup remain."""
    first, *others = lab
    assert [task["node"] for task in running(first, "notes_db")] == [first.name]
    owner.reader.type("swarm volume backup notes_data")
    first.kill()
    eventually(lambda: {it["Hostname"]: it["Status"] for it in nodes(others[0])}[first.name] == "Down", 120)
    assert "notes_data: recovered on host" in owner.reader.type(f"swarm volume recover {first.name} --yes")
    for host in others:
        eventually(lambda host=host: site_on(owner, host) == ["My notes", "- buy milk"], 180)

    def hosts_with_backups():
        return {it["Hostname"] for it in others[0].exec("swarmctl volume backups notes_data --json").json["Copies"]}

    eventually(lambda: hosts_with_backups() >= {host.name for host in others}, 180)
