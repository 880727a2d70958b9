"""An application writes a file on one host, and then its row into PostgreSQL on another. No restore splits the two."""

import json
import os
import re
import subprocess
import sys
import time

import pytest

from tests.support import deploying, postgres, s3
from tests.support.labkit import Lab
from tests.support.new_hosts import renew_hosts
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(2400)]

ROUNDS = int(os.environ.get("RESTORES", "1"))
"""Each round restores a scheduled backup, a manual one and that of a release."""
HOME = "/var/lib/docker/swarm-volumes"
FILE = """
x-database: &database {PGHOST: db, PGUSER: postgres, PGPASSWORD: secret, PGCONNECT_TIMEOUT: 5}
services:
  db:
    image: postgres:15
    pull_policy: never
    environment: {POSTGRES_PASSWORD: secret}
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready --host 127.0.0.1, interval: 3s, start_interval: 1s, start_period: 2m}
    restart: always
    deploy: {placement: {constraints: [node.hostname==host2]}, update_config: {monitor: 1s}}
  migrate:
    image: postgres:15
    pull_policy: never
    environment: {<<: *database, VERSION: "${VERSION:-1}"}
    entrypoint: [psql, -c, "create table if not exists uploads (name text)"]
    volumes: [{type: tmpfs, target: /var/lib/postgresql/data}]
    depends_on: {db: {condition: service_healthy}}
  app:
    image: postgres:15
    pull_policy: never
    environment: *database
    entrypoint: [sh, -c]
    user: "0"
    init: true
    restart: always
    command:
      - |
        trap exit TERM; while sleep 0.05; do
          name=$$(date +%s)-$$((n += 1)); echo > /files/$$name; echo > /thumbs/$$name; echo > /cache/$$name
          echo $$name >> /index
          echo "insert into uploads values ('$$name');"
        done | psql -q -v ON_ERROR_STOP=1 & wait $$!
    volumes:
      - files:/files
      - /home/thumbs:/thumbs
      - /home/index:/index
      - /srv/cache:/cache
      - {type: tmpfs, target: /var/lib/postgresql/data}
    depends_on: {migrate: {condition: service_completed_successfully}}
    deploy:
      placement: {constraints: [node.hostname==host3]}
      update_config: {monitor: 1s}
      labels: {swarm.backup.paths: "/thumbs,/index"}
  probe:
    image: alpine
    pull_policy: never
    command: [sh, -c, "while sleep 1; do date > /state/seen; done"]
    init: true
    restart: always
    volumes: [state:/state]
    deploy: {mode: global, placement: {constraints: [node.hostname!=host3]}, update_config: {monitor: 1s}}
volumes: {data: {}, files: {}, state: {}}
"""


@pytest.fixture(scope="module")
def shop(lab, tmp_path_factory):
    home, manager = tmp_path_factory.mktemp("laptop"), deploying.project_cluster(lab)
    postgres.build(manager, home / "image")
    shop = deploying.RemoteProject(manager, home / "shop", deploying.laptop(lab, home, manager) | {"HOME": str(home)})
    shop.write("compose.yaml", FILE)
    lab.host("host3").exec("mkdir -p /home/thumbs /srv/cache; touch /home/index")  # the agent's sandbox hides /home
    shop.type("swarm backup on --yes")
    shop.deploy()
    return shop


def list_backups(shop):
    return json.loads(shop.type("swarm backup ls --json 2>/dev/null"))


def read_rows(shop):
    return set(shop.type("swarm exec -T db psql -U postgres -Atc 'select name from uploads'").split())


def require_files(lab, shop):
    """Return the rows."""
    rows, host = read_rows(shop), lab.host("host3")
    for folder in ("/var/lib/docker/volumes/shop_files/_data", "/home/thumbs"):
        assert rows and not rows - set(host.exec("ls", folder).lines)
    assert not rows - set(host.exec("cat /home/index").lines)
    return rows


def restore(lab, shop, command):
    """Run a command that must discard the newest row."""
    newest = eventually(lambda: max(read_rows(shop)))
    output = shop.type(f"swarm {command} --yes")
    assert newest not in require_files(lab, shop) and newest not in lab.host("host3").exec("ls /home/thumbs").lines
    return output


def list_paused(lab):
    return [id_ for host in lab.hosts.values() for id_ in host.engine("ps -q --filter status=paused").lines]


def test_a_backup_has_all_local_data_and_names_the_rest(shop):
    output = shop.type("swarm backup create 2>&1")
    assert "no backup has /cache of shop_app: a path of the host; add /cache to the label swarm.backup.paths" in output
    names = [re.sub(r"-\w{6}", "", name) for name in list_backups(shop)[-1]["Volumes"]]
    folders = ["shop_index.host3", "shop_state.host1", "shop_state.host2", "shop_thumbs.host3"]
    assert names == ["shop_data", "shop_files", *folders]
    assert "/srv/cache" in shop.type("swarm backup status")


@pytest.mark.parametrize("_round", range(ROUNDS))
def test_no_row_lacks_its_file_after_a_restore(lab, shop, _round):
    shop.type("swarm backup create")
    time.sleep(1)
    output = restore(lab, shop, "backup restore")
    assert "the backup lacks /srv/cache" in output and list_backups(shop)[-1]["IsRestored"]
    assert len(shop.running("probe")) == 2 and lab.host("host3").exec(f"ls {HOME}/replaced-folders").lines


@pytest.mark.parametrize("round_", range(ROUNDS))
def test_a_migration_gets_a_backup_that_a_rollback_restores(lab, shop, round_):
    assert re.search(r"Made backup \w{8} of shop_data, shop_files.* before migrate", shop.deploy(VERSION=f"2.{round_}"))
    backup = list_backups(shop)[-1]
    assert f"backup {backup['ID'][:8]}" in restore(lab, shop, "rollback --with-data")


def test_the_schedule_saves_all_volumes_together(lab, shop):
    labels = "--label-add=swarm.backup.schedule=* * * * *", "--label-add=swarm.backup.keep=100"
    for service in ("db", "app", "probe"):
        shop.manager.docker("service", "update", "--detach", *labels, f"shop_{service}")
    for count in range(1, ROUNDS + 1):
        eventually(
            lambda count=count: sum(it["Cause"] == "scheduled" for it in list_backups(shop)) >= count, 180, every=5
        )
    for service in ("db", "app", "probe"):
        shop.manager.docker("service", "update", "--detach", "--label-rm=swarm.backup.schedule", f"shop_{service}")
    for backup in [it for it in list_backups(shop) if it["Cause"] == "scheduled"][:ROUNDS]:
        assert len({part["Time"] for part in backup["Volumes"].values()}) == 1
        restore(lab, shop, f"backup restore {backup['ID'][:8]}")


def test_a_folder_that_the_task_does_not_see_is_not_backed_up(lab, shop):
    host = lab.host("host3")
    host.exec("mv /home/thumbs /home/former")
    try:
        assert "/home/thumbs is gone; mount its disk" in shop.type("swarm backup create 2>&1 || true")
        host.exec("mkdir /home/thumbs")
        assert "writes to another folder or file than the host" in shop.type("swarm backup create 2>&1 || true")
    finally:
        host.exec("mv --no-target-directory /home/former /home/thumbs")


def test_a_path_on_a_disk_that_is_not_mounted_is_not_backed_up(lab, shop):
    host = lab.host("host3")
    host.exec("echo '/dev/vdb /home ext4 nofail 0 2' >> /etc/fstab")
    try:
        assert "the disk /home of /etc/fstab, which is not mounted" in shop.type("swarm backup create 2>&1 || true")
    finally:
        host.exec("sed -i '$d' /etc/fstab")


def test_a_database_without_its_journal_is_not_backed_up(lab, shop):
    host = lab.host("host3")
    host.exec(r"head -c 16 /home/index > /home/start; printf 'SQLite format 3\0' 1<> /home/index")
    try:
        assert "/home/index is a database whose journal" in shop.type("swarm backup create 2>&1 || true")
    finally:
        host.exec("cat /home/start 1<> /home/index")


def test_a_restore_brings_back_a_deleted_folder_and_file(lab, shop):
    shop.type("swarm backup create")
    lab.host("host3").exec("mkdir /home/trash && mv /home/thumbs /home/index /home/trash")
    shop.type("swarm backup restore --yes")
    require_files(lab, shop)


def test_a_restore_without_room_stops_nothing(lab, shop):
    shop.type("swarm backup create")
    host, tasks = lab.host("host2"), shop.type("swarm ps -q db app")
    as_agent = "nsenter --mount --target $(systemctl show --value -p MainPID swarm-agent)"
    host.exec(f"{as_agent} mount -t tmpfs -o size=100m full {HOME}/backups")
    try:
        output = shop.type("swarm backup restore --yes 2>&1 || echo code $?")
    finally:
        eventually(lambda: host.exec(f"{as_agent} umount {HOME}/backups"))
    assert re.search("on host2: the host needs .* free", output) and "No volume was changed" in output
    assert "code 1" in output and shop.type("swarm ps -q db app") == tasks


def test_the_other_hosts_resume_when_one_stops_answering(lab, shop):
    before, host = list_backups(shop), lab.host("host2")
    freeze = "systemctl kill --kill-whom=main -s STOP swarm-agent"
    host.exec("systemd-run", "--unit=trap", "sh", "-c", f"docker events -f event=pause | (read line; {freeze})")
    command = subprocess.Popen(["swarm", "backup", "create"], cwd=shop.folder, env=shop.variables)
    try:
        eventually(lambda: host.engine("ps -q --filter status=paused").lines, 120)
        time.sleep(8)
        assert not [it for name in ("host1", "host3") for it in lab.host(name).engine("ps -q -f status=paused").lines]
        assert list_backups(shop) == before
    finally:
        host.exec("systemctl stop trap; systemctl kill --kill-whom=main -s KILL swarm-agent")
    assert command.wait(300) == 0 and not list_paused(lab)
    saved = read_rows(shop)
    shop.type("swarm restart app")  # gossip has declared the host dead, which breaks the connections to it
    eventually(lambda: max(read_rows(shop)) > max(saved), 120)
    restore(lab, shop, "backup restore")


@pytest.mark.ends_lab
def test_the_offsite_copy_brings_one_instant_back_after_the_loss_of_all_hosts(lab, shop):
    repository, images = f"s3:{s3.start_beside(lab.home)}/backups", shop.folder.parent / "images.tar"
    shop.write("s3.keys", s3.KEYS)
    eventually(lambda: shop.type(f"swarm offsite set {repository} --keys-file s3.keys"), 120)  # its server is new
    shop.type("swarm backup create")
    shop.type("sleep 2; swarm volume backup shop_data; swarm offsite sync")  # its newest rows have no files there
    lab.host("host2").engine("save", "--output", str(images), "postgres:15", "alpine", timeout=300)
    for host in lab:
        host.kill()
    renew_hosts(lab, *lab.hosts)
    lab = Lab()
    for host in lab:
        host.engine("load", "--input", str(images), timeout=300)
    lab.host("host3").exec("mkdir -p /home/thumbs /srv/cache")  # the engine makes a folder of /home/index
    servers = " ".join(f"root@{host.address}" for host in lab)
    command = f"swarm restore {repository} {servers} --keys-file s3.keys --password-file ~/swarm-state-*.key --yes"
    said = shop.type(f"PATH=$PATH:{os.path.dirname(sys.executable)} {command} --abandon-volumes 2>&1")
    assert "is skipped" in said and "NOT restored" not in said
    assert "folder /home/thumbs (until you run `swarm backup restore`)" in said and "folder /srv/cache" in said
    rows = eventually(lambda: read_rows(shop), 300, every=3)
    assert not rows - set(lab.host("host3").exec("ls /var/lib/docker/volumes/shop_files/_data").lines)

    assert "host3 was replaced, so /home/thumbs may lack its data" in " ".join(
        shop.type("swarm status || true").split()
    )
    restore(lab, shop, "backup restore")
