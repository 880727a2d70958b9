"""The tag of an application with PostgreSQL moves twelve times, and an access key runs the weekly update."""

import hashlib
import json
import re
import time
from types import SimpleNamespace

import pytest

from tests.support import registry, stand_ins, tiny
from tests.support.access import KeyUser
from tests.support.deploying import RemoteProject, laptop, project_cluster
from tests.support.routers import ask, routers
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.story, pytest.mark.timeout(1500)]

TAG = f"{registry.ADDRESS}/wiki:2"
PROJECT = f"""
services:
  app:
    image: {TAG}
    depends_on: {{db: {{condition: service_healthy}}}}
    labels: {{swarm.http.host: wiki.test, swarm.http.port: "8000"}}
    deploy: {{update_config: {{monitor: 2s}}}}
  db:
    image: postgres:17
    pull_policy: never
    environment: {{POSTGRES_PASSWORD_FILE: /run/secrets/password}}
    secrets: [password]
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: {{test: pg_isready --host 127.0.0.1 --username postgres, interval: 1s, retries: 60}}
volumes: {{data: }}
secrets: {{password: {{file: password}}}}
"""
FLAWS = {3: "crash", 6: "errors", 9: "crash"}
CONVERSIONS = (5, 9, 10)  # a good version converts the data too, and version 10 repairs that of version 9
UPDATE = "swarm deploy --pull --min-age 1s"


def publish(lab, version):
    layer = (stand_ins.find_archives(lab.home) / "python:3.13-alpine").read_bytes()
    schema = min(sum(version >= it for it in CONVERSIONS), 2)
    variables = [f"VERSION={version}", f"SCHEMA={schema}", f"FLAW={FLAWS.get(version, '')}", "PATH=/usr/bin:/bin"]
    config = {
        "architecture": "amd64",
        "os": "linux",
        "config": {"Env": variables, "Cmd": ["python", "-c", (tiny.SOURCES / "wiki.py").read_text()]},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]},
    }
    registry.push(lab.home, SimpleNamespace(members=lambda: (json.dumps(config).encode(), [layer])), "wiki:2")


@pytest.fixture(scope="module")
def wiki(lab, tmp_path_factory):
    first, home = project_cluster(lab), tmp_path_factory.mktemp("updates")
    stand_ins.load(lab.home, first.name)
    registry.start(lab.home)
    publish(lab, 0)
    admin, user = RemoteProject(first, home / "wiki", laptop(lab, home, first)), KeyUser(lab, home, "weekly")
    admin.write("compose.yaml", PROJECT)
    admin.write("password", "secret")
    with routers(first, [first]) as trust:
        admin.deploy()
        admin.type(f"swarm access add weekly --key {user.public_key} --role deploy --stack wiki --allow image=postgres")
        job = user.project(first, admin.folder)
        yield SimpleNamespace(admin=admin, job=job, visit=lambda path="/": ask(first, "wiki.test", trust, path))
    registry.stop(lab.home)


def read_state(project, words=""):
    rows = json.loads(project.type(f"swarm image outdated --json {words}"))["Services"]
    return next(row for row in rows if row["Service"] == "wiki_app")


def test_default_backups_restart_no_task_and_pass_their_proof(wiki, tmp_path):
    tasks = wiki.admin.running("db")
    told = wiki.admin.type(f"HOME={tmp_path} swarm backup on --yes --password-file {tmp_path}/new.key")
    assert "wiki_data" in told and "disk space" in told
    wiki.job.type("swarm volume backup wiki_data")
    assert "PG_VERSION" in wiki.job.type("swarm volume files wiki_data")
    assert "healthy" in wiki.admin.type("swarm volume verify wiki_data")
    assert [it["id"] for it in wiki.admin.running("db")] == [it["id"] for it in tasks]


def test_good_versions_arrive_and_no_bad_one_is_tried_twice(lab, wiki):
    assert read_state(wiki.job)["State"] == "current"
    pages, running = [], 0
    for version in range(1, 13):
        pages.append(f"page{version}")
        wiki.visit(f"/add/{pages[-1]}")
        publish(lab, version)
        assert read_state(wiki.job, "--now")["State"] == "outdated"
        if version == 1:
            assert "has seen it for only" in wiki.job.type("swarm deploy --pull --min-age 3d")
        time.sleep(1)
        told = wiki.job.type(UPDATE, code=int(version in FLAWS))
        assert "backup of wiki_data (before app)" in told
        if version not in FLAWS:
            running = version
        elif version in CONVERSIONS:
            [command] = re.findall(r"`(swarm rollback -p wiki \d+ --with-data)`", told)
            assert "administrator" in wiki.job.type(f"{command} --yes", code=1)
            assert "discards all that was written there" in wiki.admin.type(command, code=1)
            wiki.admin.type(f"{command} --yes")
            assert "set aside" in wiki.admin.type("swarm volume inspect wiki_data").replace("-", " ").lower()
        if version in FLAWS:
            assert "has failed with it" in wiki.job.type(UPDATE)
        assert wiki.visit() == {"version": running, "pages": " ".join(pages)}
    results = [entry["Result"] for entry in json.loads(wiki.admin.type("swarm history --json"))]
    assert results.count("failed") == len(FLAWS) and read_state(wiki.job)["State"] == "current"


def test_a_registry_that_is_down_is_unknown_and_no_problem(lab, wiki):
    registry.stop(lab.home)
    row = read_state(wiki.admin, "--now")
    assert row["State"] == "unknown" and registry.ADDRESS in row["Reason"]
    assert "cannot look up the newest build" in wiki.job.type(UPDATE, code=1)
    eventually(lambda: not json.loads(wiki.admin.type("swarm status --json"))["Problems"], timeout=60)
