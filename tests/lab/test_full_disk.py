"""Each remedy for a full disk works at 100 %, on a worker and on the only manager.

The engine, the agent and the temporary folders of each host share one small ext4 file system, as on a small server.
"""

import json
from pathlib import Path

import pytest

from swarm_agent.system.reserve import PIECE
from tests.support import deploying
from tests.support.clusterkit import nodes
from tests.support.labkit import run
from tests.support.playbooks import play
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(count=2), pytest.mark.story, pytest.mark.timeout(900)]

MB = 10**6
SMALL_DISK = """set -e
systemctl stop swarm-agent.socket swarm-agent docker.socket docker containerd
[ -e /dev/loop-control ] || mknod /dev/loop-control c 10 237
for number in $(seq 0 63); do [ -e /dev/loop$number ] || mknod /dev/loop$number b 7 $number; done
mkdir /small
mount -o loop,noinit_itable /small.img /small
for folder in /var/lib/docker /var/lib/containerd /var/lib/swarm-agent /tmp /var/tmp; do
    cp --archive --parents --one-file-system $folder /small
    mount --bind /small$folder $folder
done
echo 'reserve_megabytes = 128' >> /etc/swarm-agent/agent.toml
systemctl start containerd docker swarm-agent.socket swarm-agent
"""
# Most of the ballast is only allocated, so the image stays sparse.
FILL = """mountpoint -q /small || exit 1
mkdir -p /small/ballast; cd /small/ballast || exit 1
fallocate -l 4G large.$$
for round in 1 2; do sync -f .; dd if=/dev/zero bs=4k >> rest.$$; done
[ $(stat -f -c %a .) = 0 ]
"""
FILE = """
services:
  db:
    build: .
    init: true
    restart: always
    command: sh -c 'echo started; while [ ! -e /data/runaway ]; do sleep 0.2; done; cat /dev/zero >> /data/junk'
    volumes: [data:/data]
    deploy: {update_config: {monitor: 1s}}
volumes: {data: }
"""
WRITER = "systemd-run --unit writer sh -c 'while :; do cat /dev/zero >> /small/ballast/more; sleep 0.02; done 2>&-'"
DATA = "/var/lib/docker/volumes/shop_data/_data"


@pytest.fixture(scope="module")
def shop(lab, tmp_path_factory):
    for host in lab:
        image = Path(*host.socket().parts[:4], "small.img")  # below /proc/PID/root
        run(["truncate", "--size=1500M", str(image)])
        run(["mkfs.ext4", "-q", "-m0", str(image)])
        host.exec(SMALL_DISK, timeout=300)
    home, first = tmp_path_factory.mktemp("laptop"), deploying.project_cluster(lab)
    shop = deploying.RemoteProject(first, home / "shop", deploying.laptop(lab, home, first))
    shop.write("compose.yaml", FILE)
    shop.write("Dockerfile", "FROM alpine\nCOPY Dockerfile /\n")
    shop.deploy()
    shop.type("swarm volume move data host2")
    shop.type("swarm exec db sh -c 'echo kept > /data/rows; head -c 20000000 /dev/urandom > /data/table'")
    return shop


def measure(shop, host):
    [usage] = shop.manager.exec(f"swarmctl disk usage {host.name} --json").json
    [disk] = usage["Disks"]
    return disk


def size_of(disk, kind):
    return sum(item["Size"] for item in disk["Items"] if (item["Stack"], item["Kind"]) == ("shop", kind))


def has_whole_reserve(host):
    return len(host.exec("ls /var/lib/swarm-agent/swarm-reserve").lines) == 128 * MB // PIECE


def crash(shop, host):
    """Let the database run into the full disk."""
    [task] = eventually(lambda: shop.running("db"))
    host.exec(FILL)
    host.exec(f"touch {DATA}/runaway")
    eventually(lambda: task["id"] not in [it["id"] for it in shop.running("db")])


@pytest.mark.parametrize(("name", "other"), [("host2", "host1"), ("host1", "host2")], ids=["worker", "manager"])
def test_each_remedy_works_on_a_full_disk(lab, shop, name, other):
    host = lab.host(name)

    def type_when_full(command, code=0):
        host.exec(FILL)
        return shop.type(command, code)

    eventually(lambda: has_whole_reserve(host))
    host.exec("docker create --name leftover alpine && docker commit leftover && docker rm leftover")
    host.exec(FILL)
    eventually(lambda: f"swarm disk usage {name}" in shop.manager.exec("swarmctl status").out, every=3)
    disk = measure(shop, host)
    assert 20 * MB <= size_of(disk, "volumes") < 21 * MB and disk["Reserve"] > 120 * MB, disk
    assert "shop_data" in shop.type("swarm disk usage")
    assert type_when_full("swarm exec db cat /data/rows") == "kept"

    crash(shop, host)
    type_when_full("swarm stop db")
    assert type_when_full("swarm run db sh -c 'rm -f /data/junk /data/runaway; cat /data/rows'") == "kept"
    type_when_full("swarm logs --purge --yes")
    host.exec(FILL)
    assert "deleted: sha256" in host.docker("image prune --force").out
    host.exec(FILL)
    host.docker("builder prune --force")
    assert "freed" in type_when_full(f"swarm disk release {name}")
    shop.type("swarm start db")

    crash(shop, host)  # only the agent's own part of the reserve is left
    host.exec(f"rm {DATA}/runaway")
    host.exec(WRITER)
    type_when_full(f"swarm volume move data {other}")
    host.exec("systemctl stop writer")
    assert shop.inside("db", "cat /data/rows") == ["kept"]
    assert "--yes" in type_when_full(f"swarm disk prune {name}", code=1)
    assert size_of(measure(shop, host), "set-aside") >= 20 * MB
    assert "deleted copy" in type_when_full(f"swarm disk prune {name} --yes")
    disk = measure(shop, host)
    assert disk["Free"] >= 15 * MB and not size_of(disk, "set-aside"), disk
    host.exec("rm -r /small/ballast")
    assert host.exec("systemctl show --value -p NRestarts swarm-agent").out == "0"


def test_the_only_manager_restarts_and_extends_its_log_on_a_full_disk(shop):
    first = shop.manager
    eventually(lambda: has_whole_reserve(first))
    first.exec("systemctl stop swarm-agent.socket swarm-agent")
    first.exec(FILL)
    first.exec("systemctl start swarm-agent.socket swarm-agent", timeout=120)
    first.exec(WRITER)
    for number in range(25):  # more than one segment, and a snapshot
        first.docker(f"config create large{number} -", stdin="x" * 400_000)
    eventually(lambda: first.exec("ls /var/lib/swarm-agent/raft/*.snap"))
    first.exec("systemctl stop writer")
    assert measure(shop, first)["Reserve"] > 32 * MB
    assert first.exec("systemctl show --value -p NRestarts swarm-agent").out == "0"
    first.exec("rm -r /small/ballast")


def test_the_last_copy_of_a_volume_goes_only_with_the_flag(lab, shop, tmp_path):
    first, second = lab
    eventually(lambda: [node["Status"] for node in nodes(first)] == ["Ready"] * 2)
    shop.type("swarm volume move data host1 && swarm stop db")
    first.exec(f"rm {DATA}/*")
    assert "last copy" in shop.type("swarm disk prune --yes")
    prune = {"swarm.cluster.swarm_disk": {"state": "pruned", "volume": "shop_data", "last_copy": True}}
    has_copy = "'set-aside' in found.disks[0].usage | map(attribute='kind')"
    look = {"swarm.cluster.swarm_disk_info": {"node": "host2"}, "register": "found", "failed_when": f"not ({has_copy})"}
    tasks = [prune | {"check_mode": True}, look, prune, prune]
    (tmp_path / "prune.yml").write_text(json.dumps([{"hosts": "host1", "gather_facts": False, "tasks": tasks}]))
    assert play(str(tmp_path / "prune.yml")).changed == {"host1": 2}
    assert not size_of(measure(shop, second), "set-aside")


def test_a_volume_is_removed_from_a_full_disk(shop):
    shop.manager.exec(FILL)
    shop.type("swarm down --yes")
    shop.manager.exec(FILL)
    shop.type("swarm volume rm shop_data")
    assert not size_of(measure(shop, shop.manager), "volumes")


def test_a_host_that_leaves_gives_its_reserve_back(lab, shop):
    second = lab.host("host2")
    assert "reserve" in second.exec("swarmctl disk usage").out
    second.docker("swarm leave")
    assert not second.exec("find /small -name 'swarm-reserve*'").out
