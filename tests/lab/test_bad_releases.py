"""Five bad releases of a Django site fail under requests, and the old one serves. Then a good release succeeds.

Each release changes only `web` and the service with the fault, so there is one build and no needless watch.
"""

import contextlib
import http.client
import re
import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import pytest
import yaml

from tests.support import deploying, stand_ins
from tests.support.clusterkit import tasks
from tests.support.django_site.image import load_image
from tests.support.labkit import ROOT
from tests.support.routers import Connection, routers
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(count=2), pytest.mark.story, pytest.mark.timeout(600)]

PROJECT = ROOT / "tests" / "support" / "django_site" / "project"
REQUESTS_PER_SECOND = 30


class Visit(NamedTuple):
    """The statuses of a page and its script, or the text of an error."""

    release: str
    page: int | str
    script: int | str | None = None


OLD = Visit("first", 200, 200)


def fetch_path(connection, path):
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode()
    except (OSError, http.client.HTTPException) as error:
        connection.close()
        return repr(error), ""


def visit_page(connection):
    status, page = fetch_path(connection, "/")
    if script := re.search(r"/static/(.+)\.js", page):
        return Visit(script[1], status, fetch_path(connection, script[0])[0])
    return Visit("", status)


class Shop:
    def __init__(self, project, connections):
        self.project, self._connections = project, connections

    def write_release(self, name, faulty=None, **changes_of_web):
        """Edit the compose file. The service `faulty` gets the release's name as its fault."""
        compose = yaml.safe_load((PROJECT / "compose.yaml").read_text())
        web = compose["services"]["web"]
        web["environment"]["RELEASE"] = name
        for key, values in changes_of_web.items():
            web[key] |= values
        if faulty:
            compose["services"][faulty].setdefault("environment", {})["FAULT"] = name
        self.project.write("compose.yaml", yaml.safe_dump(compose))

    def sample_visits(self):
        """What visitors get now. There are enough of them to meet a fault of every tenth request."""
        found = set()
        for connection in self._connections:
            with contextlib.closing(connection):
                found.update(visit_page(connection) for _ in range(20))
        return found

    def deploy_under_requests(self, code):
        """Return the command's output, and what the visitors got meanwhile. Each router has one visitor."""
        visits, over = set(), threading.Event()
        period = 2 * len(self._connections) / REQUESTS_PER_SECOND

        def repeat_visits(connection):
            due = 0
            with contextlib.closing(connection):
                while not over.wait(max(0, due - time.monotonic())):
                    due = time.monotonic() + period
                    visits.add(visit_page(connection))

        with ThreadPoolExecutor(len(self._connections)) as pool:
            visitors = [pool.submit(repeat_visits, connection) for connection in self._connections]
            try:
                output = self.project.deploy(code=code)
            finally:
                over.set()
        for visitor in visitors:
            visitor.result()
        return output, visits

    def deploy_bad_release(self):
        """The command must fail, and the old version must serve when it ends, from the same tasks."""
        old_tasks = collect_ids(self.project.running("web"))
        output, visits = self.deploy_under_requests(code=1)
        assert self.sample_visits() == {OLD}
        eventually(lambda: collect_ids(self.project.running("web")) == old_tasks)
        return output, visits


def collect_ids(found):
    return {task["id"] for task in found}


@pytest.fixture(scope="module")
def shop(lab, tmp_path_factory):
    manager, home = deploying.project_cluster(lab), tmp_path_factory.mktemp("laptop")
    stand_ins.load(lab.home, manager.name)
    load_image(manager)
    folder = shutil.copytree(PROJECT, home / "shop")
    project = deploying.RemoteProject(manager, folder, deploying.laptop(lab, home, manager))
    with routers(manager, lab) as trust:
        yield Shop(project, [Connection(host, "shop.test", trust) for host in lab])


def test_the_first_release_serves(shop):
    shop.project.deploy()
    eventually(lambda: shop.sample_visits() == {OLD})


def test_no_visitor_sees_a_release_that_fails_all_requests(shop):
    shop.write_release("all-requests", faulty="web")
    output, visits = shop.deploy_bad_release()
    assert "/ answered 500" in output
    assert visits == {OLD}


def test_a_release_that_fails_every_tenth_request_goes_back_without_starting_a_container(shop):
    before = collect_ids(tasks(shop.project.manager, "shop_web"))
    shop.write_release("every-tenth", faulty="web")
    output, visits = shop.deploy_bad_release()
    assert any("requests" in line and "failed" in line and "none failed" not in line for line in output.splitlines())
    assert any(500 in (visit.page, visit.script) for visit in visits)
    assert len(collect_ids(tasks(shop.project.manager, "shop_web")) - before) <= 2  # those of the bad release


def test_a_worker_that_crashes_after_five_seconds_stops_the_release(shop):
    shop.write_release("late-crash", faulty="worker")
    output, visits = shop.deploy_bad_release()
    assert "no such module: invoices" in output
    assert visits == {OLD}
    eventually(lambda: shop.project.inside("worker", "echo ${FAULT:-none}") == ["none"])


def test_a_failed_migration_stops_the_release(shop):
    shop.write_release("migration", faulty="migrate")
    output, visits = shop.deploy_bad_release()
    assert 'column "price" of relation "shop_product" does not exist' in output
    assert visits == {OLD}


def test_a_task_that_never_listens_stops_the_release(shop):
    """Its health check passes, so only the closed port shows the fault."""
    limit = {"swarm.task.start_within": "15s"}
    shop.write_release("never-listens", faulty="web", labels=limit, healthcheck={"test": "true"})
    output, visits = shop.deploy_bad_release()
    assert "port 8000" in output
    assert "waiting for the licence server" in output
    assert visits == {OLD}


def test_a_good_release_switches_at_once_and_names_its_evidence(shop):
    shop.write_release("good")
    output, visits = shop.deploy_under_requests(code=0)
    assert "requests, none failed" in output
    assert "requests, none failed" in shop.project.type("swarm history")
    new = Visit("good", 200, 200)
    assert visits - {Visit("first", 200, 404)} == {OLD, new}  # the switch may fall between an old page and its script
    assert shop.sample_visits() == {new}
