"""With real engines: no old database opens converted data, and a seed runs once while a server comes back."""

import json

import pytest

from tests.support import deploying
from tests.support.clusterkit import task_containers
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(count=1), pytest.mark.timeout(600)]

DATABASE = """
cd /var/lib/mysql
echo "$$VERSION on $$(cat format)" >> starts
if [ $$VERSION = 3.0.6 ]; then [ -e format ] || echo old > format; exec sleep 1d; fi
echo new > format; sleep 3; exit 1
"""
POLITE = "trap 'exit 0' TERM; while true; do sleep 0.2; done"


@pytest.fixture(scope="module")
def manager(lab):
    return deploying.project_cluster(lab)


def make_project(lab, manager, folder, **services):
    project = deploying.RemoteProject(manager, folder, deploying.laptop(lab, folder.parent, manager))
    project.write("compose.yaml", json.dumps({"services": services, "volumes": {"data": None}}))
    return project


def read_lines(manager, volume, name):
    return manager.exec(f"cat /var/lib/docker/volumes/{volume}/_data/{name}").lines


def test_the_old_database_never_opens_the_converted_data(lab, manager, tmp_path):
    db = {"image": "redis:${TAG:-3.0.6}", "init": True, "restart": "always", "volumes": ["data:/var/lib/mysql"]}
    shop = make_project(lab, manager, tmp_path / "shop", db=db | {"command": ["sh", "-c", DATABASE]})
    shop.type("swarm deploy")
    assert "may have converted" in shop.type("TAG=3.0.7 swarm deploy", code=1)
    for line in ("swarm deploy", "swarm rollback 1 --yes"):
        assert "--allow database:db" in shop.type(line, code=1)
    assert "3.0.6 on new" not in read_lines(manager, "shop_data", "starts")
    shop.type("swarm rollback 1 --yes --allow database:db")
    assert read_lines(manager, "shop_data", "starts")[-1] == "3.0.6 on new"


def test_a_seed_runs_once_and_a_server_that_obeys_its_engine_comes_back(lab, manager, tmp_path):
    seed = {"image": "alpine", "command": ["sh", "-c", "echo run >> /data/runs"], "volumes": ["data:/data"]}
    server = {"image": "alpine", "command": ["sh", "-c", POLITE]}
    blog = make_project(lab, manager, tmp_path / "blog", seed=seed, server=server)
    blog.type("swarm deploy")
    [first] = blog.running("server")
    manager.engine("stop", *task_containers(manager, "blog_server"))
    assert eventually(lambda: [it["id"] != first["id"] for it in blog.running("server")] == [True], 60)
    assert "no changes" in blog.type("swarm deploy")
    assert read_lines(manager, "blog_data", "runs") == ["run"]
