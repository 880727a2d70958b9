"""A deployment beside other sites, and PostgreSQL after a move by hand. test_one_writer.py has the single rules."""

import re
import subprocess
import sys

import pytest

from tests.support import deploying, postgres, programs
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(count=2), pytest.mark.timeout(900)]

TINY, POSTGRES = "127.0.0.1:1/tiny", "127.0.0.1:1/postgres"  # no registry is asked
SITE = f"""
services:
  web: {{image: "{TINY}", command: sleep 1d, restart: always, ports: ["8081-8083:8081-8083"], volumes: ["files:/f"]}}
volumes: {{files: }}
"""
SHOP = f"""
services:
  db:
    image: {POSTGRES}
    restart: always
    environment: {{POSTGRES_PASSWORD: secret, FSYNC: "on"}}
    volumes: ["data:/var/lib/postgresql/data"]
volumes: {{data: }}
"""


class Folder(deploying.Project):
    def run(self, *command, **variables):
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        output = subprocess.run(command, cwd=self.folder, env=self.variables | variables, **streams).stdout
        print(output)
        return output

    def swarm(self, line):
        return self.run(sys.executable, "-m", "swarm_cli", *line.split())

    def compose(self, line):
        program = programs.from_conda_forge("docker-compose", "docker-compose=5.5.1")
        return self.run(program, *line.split(), DOCKER_HOST=f"unix://{self.manager.socket('engine.sock')}")


@pytest.fixture(scope="module")
def manager(lab):
    for host in lab:
        host.engine("tag", "alpine", TINY)
    return deploying.project_cluster(lab)


def test_a_plan_names_what_it_would_take(lab, manager, tmp_path):
    site, worker = Folder(manager, tmp_path / "site"), lab.host("host2")
    site.write("compose.yaml", SITE)
    manager.engine("network create site_default")
    worker.engine(f"run -d --name blog -p 8081:80 -v site_files:/files {TINY} httpd -f")
    worker.engine(f"run -d --name direct --network host {TINY} httpd -f -p 8083")
    worker.exec("systemd-run", "--uid=nobody", "python3", "-m", "http.server", "--bind=127.0.0.1", "8082")
    eventually(lambda: ":8082" in worker.exec("ss", "-ltn").out)
    refusal = site.deploy(code=1)
    for words in ("container blog on host2", "program python3", "container direct", "docker network rm site_default"):
        assert words in refusal
    manager.engine("network rm site_default")
    site.deploy(*(f"--allow={it}" for it in ("port:8081", "port:8082", "port:8083", "writer:site_files")))
    eventually(lambda: "blog on host2" in site.swarm("status"))
    site.write("compose.yaml", SITE.replace("8081-8083", "8081"))
    site.deploy()
    assert "port:8082" in site.swarm("rollback")
    worker.engine("rm --force blog")
    site.swarm("volume move site_files host1")
    worker.engine("container prune --force")
    eventually(lambda: "site_files" not in worker.engine("volume ls").out, 90)
    worker.engine(f"run -d --name late -v site_files:/files {TINY} sleep 1d")
    eventually(lambda: "late on host2" in site.swarm("status"))


def test_the_advice_for_an_external_bridge_can_be_followed(manager, tmp_path):
    wiki = Folder(manager, tmp_path / "wiki")
    text = f"services: {{web: {{image: '{TINY}', command: httpd -f, restart: always}}}}\nnetworks:\n  default:\n"
    wiki.write("compose.yaml", f"{text}    external: true\n    name: proxy")
    manager.engine("network create proxy")
    manager.engine(f"run -d --name front --network proxy {TINY} sleep 1d")
    for command in re.findall(r"`swarm docker (.*?)`", wiki.deploy(code=1)):
        manager.docker(command.replace("CONTAINER", "front"))
    wiki.write("compose.yaml", f"{text}    external: true\n    name: proxy-cluster")
    wiki.deploy()
    eventually(lambda: manager.engine("exec front nc -w 2 wiki_web 80 -e true"))


def test_compose_fails_after_a_move_by_hand_until_the_way_back(manager, tmp_path):
    shop = Folder(manager, tmp_path / "shop")
    shop.write("compose.yaml", SHOP)
    postgres.build(manager, tmp_path / "image")
    manager.engine("tag", postgres.IMAGE, POSTGRES)

    def query(text):
        return eventually(lambda: manager.engine("exec", find_server(), "psql", "-Atc", text).out)

    def find_server():
        found = manager.engine(f"ps -q --filter ancestor={POSTGRES}").lines
        assert len(found) == 1
        return found[0]

    shop.compose("up -d")
    query("create table orders as select 1")
    shop.compose("down")
    shop.deploy()
    assert "already in use" in shop.compose("up -d")
    query("insert into orders values (2)")
    manager.kill()
    manager.start()
    eventually(lambda: manager.engine("ps"))
    assert "already in use" in shop.compose("up -d")
    query("insert into orders values (3)")
    shop.swarm("stop")
    eventually(lambda: "shop" not in manager.engine("ps -a").out)
    shop.compose("up -d")
    eventually(lambda: "shop-db-1 on host1" in shop.swarm("status"))
    assert "container shop-db-1 runs" in shop.swarm("start --timeout 15")
    shop.compose("down")
    shop.swarm("down --yes")
    eventually(lambda: "shop" not in manager.engine("ps -a").out + manager.engine("network ls").out, 120)
    shop.compose("up -d")
    assert query("select count(*) from orders") == "3"
