"""The owner switches the engine's image store as Docker's manual says, while a client writes to PostgreSQL."""

import threading

import pytest
import yaml
from ansible_collections.swarm.lab.plugins.module_utils.releases import NEWEST
from ansible_collections.swarm.lab.plugins.module_utils.stores import DROP_IN

from tests.support import deploying, server_images
from tests.support.new_hosts import edit_engine_options
from tests.support.playbooks import play
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(count=2, engine=NEWEST, store="containerd"), pytest.mark.timeout(600)]

DATABASE = {
    "image": "postgres:15-bookworm",
    "environment": {"POSTGRES_PASSWORD": "made-up"},
    "volumes": ["data:/var/lib/postgresql/data"],
    "restart": "always",
    "deploy": {"placement": {"constraints": ["node.hostname==host2"]}},
}
CLIENT = {
    "image": "postgres:15-bookworm",
    "entrypoint": ["sleep", "1d"],
    "init": True,
    "environment": {"PGPASSWORD": "made-up", "PGHOST": "db", "PGUSER": "postgres", "PGCONNECT_TIMEOUT": "2"},
    "deploy": {"placement": {"constraints": ["node.hostname==host1"]}},
}


class Writer(threading.Thread):
    """Inserts numbers, and notes those that were acknowledged, and the most servers that ran at one time."""

    def __init__(self, query, host):
        super().__init__(daemon=True)
        self.query, self.host = query, host
        self.acknowledged, self.most_servers, self.is_wanted = [], 0, True

    def run(self):
        number = 0
        while self.is_wanted:
            number += 1
            if self.query(f"INSERT INTO numbers VALUES ({number})", check=False).code == 0:
                self.acknowledged.append(number)
            servers = self.host.exec("ps -C postgres -o pidns= | sort -u", check=False).lines
            self.most_servers = max(self.most_servers, len(servers))

    def await_more_rows(self):
        before = len(self.acknowledged)
        eventually(lambda: len(self.acknowledged) > before + 3, timeout=180)


def test_each_direction_leaves_one_writer_and_loses_no_row(lab, tmp_path):
    manager, host = deploying.project_cluster(lab), lab.host("host2")
    server_images.load(lab.home, manager.name)
    project = deploying.RemoteProject(manager, tmp_path / "shop", deploying.laptop(lab, tmp_path, manager))
    project.write(
        "compose.yaml", yaml.safe_dump({"services": {"db": DATABASE, "client": CLIENT}, "volumes": {"data": {}}})
    )
    project.deploy()
    [client] = project.running("client")

    def query(sql, **options):
        return manager.docker("exec", client["id"], "timeout", "5", "psql", "-Atc", sql, **options)

    eventually(lambda: query("CREATE TABLE numbers (number int)"))
    writer = Writer(query, host)
    writer.start()
    writer.await_more_rows()

    refused = play("site.yml", "-e", '{"swarm_engine_daemon_options": {"data-root": "/srv/docker"}}', check=False)
    assert refused.returncode and "would keep running unseen: shop_db" in refused.stdout

    host.exec("echo DOCKER_OPTS=--data-root=/srv/docker >> /etc/default/docker")
    refused = play("site.yml", "-l", "host2", "-e", '{"swarm_engine_daemon_options": {"mtu": 1400}}', check=False)
    assert refused.returncode and "to /srv/docker" in refused.stdout

    host.exec(f"sed -i /srv.docker/d /etc/default/docker; rm -f {DROP_IN}; systemctl daemon-reload")
    for uses_containerd in (False, True):
        edit_engine_options(host, {"features": {"containerd-snapshotter": uses_containerd}})
        assert ("io.containerd.snapshotter" in host.engine("info").out) == uses_containerd
        eventually(lambda: host.engine("ps --quiet --filter name=shop_db").out, timeout=180)
        writer.await_more_rows()
        log = host.exec("docker logs $(docker ps --quiet --filter name=shop_db) 2>&1").out
        assert "database system was shut down" in log and "recovery" not in log
    writer.is_wanted = False
    writer.join()
    assert writer.most_servers == 1
    assert set(writer.acknowledged) <= set(map(int, query("SELECT number FROM numbers").lines))
    eventually(lambda: manager.exec("swarmctl status"), timeout=120)
