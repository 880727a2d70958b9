"""An access key deploys two branches of examples/notes beside production, which gets requests all the time.

One preview is removed, and the other expires while the host with its data is off. The workflows' commands come from
docs/how-to/previews.md. The tests continue one story.
"""

import base64
import json
import re
import shlex
import shutil
from contextlib import closing
from types import SimpleNamespace

import pytest
import yaml

from tests.support import deploying, stand_ins
from tests.support.access import KeyUser, administrator
from tests.support.clusterkit import cluster
from tests.support.labkit import ROOT
from tests.support.private_engine import PrivateEngine
from tests.support.records import Site, Writers, violations
from tests.support.routers import Connection, routers
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(count=2), pytest.mark.story, pytest.mark.timeout(1800)]

GITHUB, GITLAB = re.findall(r"```yaml\n(.*?)```", (ROOT / "docs/how-to/previews.md").read_text(), re.DOTALL)
DROPPING = "feature/Über_long-name"
API = "/swarm-agent/v1"
REACH = """
import socket, sys
for target in sys.argv[1:]:
    try:
        socket.create_connection(target.split(":"), 3)
    except ConnectionRefusedError:  # an answer too
        pass
    except OSError:
        continue
    print(target)
"""


@pytest.fixture(scope="module")
def story(lab, tmp_path_factory):
    """Production runs on host1. The seed's data is on host2, so that of the previews will be there too."""
    first, home = cluster(lab), tmp_path_factory.mktemp("previews")
    stand_ins.load(lab.home, first.name)
    folder = shutil.copytree(ROOT / "examples" / "notes", home / "notes")
    (folder / ".env").write_text("DB_PASSWORD=of-production\n")
    admin = deploying.RemoteProject(first, folder, deploying.laptop(lab, home, first))
    user = KeyUser(lab, home, "ci")
    with routers(first, [first]) as trust, closing(PrivateEngine()) as engine:
        engine.start()
        first.engine(f"save --output {home}/base.tar python:3.13-alpine", timeout=300)
        engine.docker("load", "--input", f"{home}/base.tar")
        first.docker("node update --availability pause host2")
        admin.deploy()
        first.docker("node update --availability active host2")
        first.docker("node update --availability pause host1")
        admin.deploy("-p", "notes-staging", SITE="staging.test", DB_PASSWORD="of-staging")
        first.docker("node update --availability active host1")
        assert visit(first, trust, "https://staging.test/", "seeded row").status == 201
        admin.type(f"""HOME={home} swarm backup on --yes
            swarm volume backup notes-staging_data
            swarm -p notes-staging stop
            swarm preview set notes --domain preview.test --seed notes-staging
            swarm -p notes-previews env set DB_PASSWORD=of-staging
            swarm access add previews --key {user.public_key} --role deploy --stack notes-previews""")
        ci = user.project(first, shutil.copytree(folder, home / "branch"))
        ci.variables |= {"SWARM_HOST": ci.variables["DOCKER_HOST"], "DOCKER_HOST": f"unix://{engine.socket}"}
        ci.variables |= {"PREVIEW": "mr-1", "CI_MERGE_REQUEST_IID": "1", "RUNNER_TEMP": str(home)}
        login = ci.type("swarm preview login notes")
        root = first.exec("swarmctl route ca").out
        with Writers([first], root, timeout=120, pause=1) as writers:
            yield SimpleNamespace(
                admin=admin, ci=ci, writers=writers, root=root, before=take_stock(lab), home=home,
                visit=lambda *request, login=login: visit(first, trust, *request, login=login),
            )  # fmt: skip


def visit(host, trust, url, note=None, login=""):
    headers = {"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"} if login else {}
    with closing(Connection(host, url.split("/")[2], trust)) as connection:
        connection.request("POST" if note else "GET", "/", note, headers)
        response = connection.getresponse()
        response.lines = response.read().decode().splitlines()
        return response


def take_stock(lab):
    """Return the names of the cluster's objects, and what the hosts have."""
    found = {}
    with closing(administrator(lab.host("host1"))) as api:
        for path in ("/services", "/secrets", "/configs", "/networks", f"{API}/volumes", f"{API}/variables"):
            found[path] = sorted(it.get("Spec", it)["Name"] for it in api.get(path) if it.get("Scope") != "local")
    for host in lab:
        found[f"volumes of {host.name}"] = sorted(host.engine("volume ls -q").lines)
        names = host.engine("images --format {{.Repository}}").lines + host.engine("ps -a --format {{.Names}}").lines
        names += host.exec("sh", "-c", "find /var/lib/docker/swarm-* /var/lib/swarm* -type f", check=False).lines
        found[f"traces on {host.name}"] = [name for name in names if "notes--" in name]
    return found


def find_reached(story, branch):
    """Return what a one-off run reaches: its own services, the lab's neighbour, and production's router."""
    targets = {"db:5432": "own", "db.cloud.test:80": "name", "10.0.1.10:80": "neighbour"}
    targets[f"{story.admin.manager.address}:443"] = "production"
    command = shlex.join(["swarm", "run", "--preview", branch, "web", "python", "-c", REACH, *targets])
    return [targets[line] for line in story.ci.type(command).splitlines()]


def test_a_branch_shows_its_own_code_and_the_seeds_rows(story):
    story.ci.type("""sed -i 's/^TITLE = .*/TITLE = "One"/' app/web.py""")
    story.ci.type(yaml.safe_load(GITHUB)["jobs"]["preview"]["steps"][2]["run"].splitlines()[0])
    [route] = json.loads((story.home / "preview.json").read_text())["URLs"]
    page = story.visit(route["URL"])
    assert (route["URL"], page.lines) == ("https://mr-1.preview.test/", ["One", "- seeded row"])
    assert "noindex" in page.headers["X-Robots-Tag"]
    assert story.ci.type("swarm run --preview mr-1 web cat /run/secrets/db_password") == "of-staging"
    assert find_reached(story, "mr-1") == ["own"]
    assert [story.visit(route["URL"], login=login).status for login in ("", "preview:wrong")] == [401, 401]
    for stack in ("notes", "notes-staging"):
        assert f"not for {stack}" in story.ci.type(f"swarm -p {stack} ps", code=1)


def test_a_later_deployment_keeps_the_previews_rows(story):
    story.visit("https://mr-1.preview.test/", "own row")
    story.ci.type(*yaml.safe_load(GITLAB)["preview"]["script"])
    assert story.visit("https://mr-1.preview.test/").lines == ["One", "- seeded row", "- own row"]


def test_a_migration_fails_on_the_seeds_rows_and_its_repair_drops_a_column(story):
    ci, migration = story.ci, "app/migrations/002_body.sql"
    ci.type("""sed -i 's/^TITLE = .*/TITLE = "Two"/; s/SELECT note/SELECT body/' app/web.py""")
    ci.write(migration, "ALTER TABLE notes ADD body text NOT NULL;")
    assert "null values" in ci.deploy("--preview", DROPPING, code=1)
    ci.write(migration, "ALTER TABLE notes ADD body text; UPDATE notes SET body = note; ALTER TABLE notes DROP note;")
    [route] = json.loads(ci.type(f"swarm deploy --preview {DROPPING} --json"))["URLs"]
    assert story.visit(route["URL"]).lines == ["Two", "- seeded row"]
    assert story.visit("https://mr-1.preview.test/").lines[0] == "One"


def test_removal_and_expiry_leave_nothing_also_on_a_host_that_was_off(lab, story):
    def list_previews():
        with closing(administrator(lab.host("host1"))) as api:
            return api.get(f"{API}/previews")[0]["Previews"]

    story.ci.type(yaml.safe_load(GITHUB)["jobs"]["preview"]["steps"][3]["run"])
    story.ci.type(*yaml.safe_load(GITLAB)["remove-preview"]["script"])  # it has gone already
    assert [it["Branch"] for it in list_previews()] == [DROPPING]
    story.admin.type("swarm preview set notes --lifetime 30s")
    story.ci.deploy("--preview", DROPPING)
    lab.host("host2").kill()
    eventually(lambda: list_previews()[0]["WaitsFor"] == {"host2": "down"}, 180)
    lab.host("host2").start()
    eventually(lambda: not list_previews(), 300)

    def is_as_before():
        assert take_stock(lab) == story.before
        return True

    eventually(is_as_before, 240, 5)


def test_a_preview_without_isolation_and_login_serves_everybody_and_reaches_production(story):
    story.admin.type("swarm preview set notes --no-isolated --no-login --lifetime 1d")
    story.ci.deploy("--preview", "open")
    assert story.visit("https://open.preview.test/", login="").lines == ["Two", "- seeded row"]
    assert find_reached(story, "open") == ["own", "name", "neighbour", "production"]
    assert " healthy " in story.ci.type("swarm preview ls")


def test_production_has_lost_no_request_and_no_row(lab, story):
    story.writers.__exit__()
    with closing(Site(lab.host("host1"), story.root)) as site:
        title, *rows = site.ask("GET")[1].splitlines()
    assert title == "Notes" and rows
    assert not violations(story.writers.requests, [], [row.removeprefix("- ") for row in rows])
