"""Backups with the real programs: restic 0.14 on host2 and 0.18 on host3, SeaweedFS as S3 and sshd as SFTP on host1."""

import json
import re
import shutil

import pytest

from tests.support import clusterkit, postgres, quick_restic, s3
from tests.support.clusterkit import running, task_containers
from tests.support.labkit import run
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

CTL = "/opt/swarm-agent/current/bin/swarmctl"
PASSWORD = "password-of-the-lab"
FOLDER = "/var/backups/lab"
HOME = "/var/lib/docker/swarm-volumes"
PGDATA = "/var/lib/postgresql/data"
ON_HOST2 = ("--constraint", "node.labels.data==yes")


@pytest.fixture(scope="module")
def first(lab):
    first = clusterkit.cluster(lab)
    old = quick_restic.of_debian("bookworm").parent / "usr/bin/restic"
    shutil.copy(old, s3.path_on(lab.host("host2"), "/usr/local/bin/restic"))
    first.docker("secret create password -", stdin=f"{PASSWORD}\n")
    first.docker("node update --label-add data=yes host2")
    return first


@pytest.fixture(scope="module")
def bucket(first):
    first.docker("secret create s3 -", stdin=s3.KEYS)
    with s3.server(first) as url:
        yield f"s3:{url}/backups"


def ctl(first, command, **options):
    return first.exec(f"{CTL} volume {command} </dev/null", timeout=240, **options)


def refused(first, command):
    result = ctl(first, command, check=False)
    assert result.code == 1, result
    return result.err


def state(first, volume):
    url = f"http://agent/swarm-agent/v1/volumes/{volume}/backups"
    return json.loads(run(["curl", "-sf", "--unix-socket", str(first.socket()), url]).out)


def labels(**backup):
    pairs = ["swarm.volumes=managed", "swarm.backup.password=password"]
    return [f"--label={pair}" for pair in pairs + [f"swarm.backup.{key}={value}" for key, value in backup.items()]]


def create(first, name, *options, **backup):
    """A service on host2 with the volume `name` at /data."""
    clusterkit.create(first, name, *ON_HOST2, "--mount", f"src={name},dst=/data", *options, *labels(**backup))


def inside(host, service, script, **options):
    (container,) = task_containers(host, service)
    return host.engine("exec", container, "sh", "-ec", script, **options).out


def plain_restic(host, repository, command):
    keys = s3.KEYS.replace("\n", " ")
    return host.exec(f"{keys} RESTIC_PASSWORD={PASSWORD} restic --no-cache -r {repository} {command}", timeout=120)


def holds(volume):
    return f"/var/lib/docker/volumes/{volume}/_data"


# --- PostgreSQL and S3 -----------------------------------------------------------------------------------------------

SCHEMA = """
create table accounts as select id, 100 as balance from generate_series(1, 20000) id;
alter table accounts add primary key (id);
create index on accounts (balance);
create table commits (number int primary key);
create procedure load() language plpgsql as $$
declare source int; target int;
begin
  for number in 1..100000000 loop
    source := 1 + floor(random() * 20000); target := 1 + floor(random() * 20000);
    update accounts set balance = balance - 7 where id = source;
    update accounts set balance = balance + 7 where id = target;
    insert into commits values (number);
    commit;
    perform pg_sleep(0.002);
  end loop;
end $$;
"""


def sql(host, service, query):
    (container,) = task_containers(host, service)
    return host.engine("exec", container, "psql", "-h/var/run/postgresql", "-vON_ERROR_STOP=1", "-Atc", query).out


def commits(host, service):
    return int(sql(host, service, "select count(*) from commits"))


def busy_database(lab, first, name, folder, **backup):
    """Start PostgreSQL on host2, with a client that commits all the time."""
    host2 = lab.host("host2")
    if not host2.engine("image", "ls", "-q", postgres.IMAGE).out:
        postgres.build(host2, folder / "image")
    options = ["-ePOSTGRES_PASSWORD=x", "-eFSYNC=on", "--mount", f"src={name},dst={PGDATA}", *labels(**backup)]
    health = ["--health-cmd=pg_isready", "--health-interval=1s", "--health-retries=3", "--health-start-period=300s"]
    options.append("--stop-grace-period=120s")  # pg_checksums needs a clean shutdown
    first.docker("service", "create", "-d", "--name", name, *ON_HOST2, *options, *health, postgres.IMAGE)
    eventually(lambda: running(first, name), 180)
    sql(host2, name, SCHEMA)
    host2.engine("exec", "-d", *task_containers(host2, name), "psql", "-c", "call load()")
    eventually(lambda: commits(host2, name) > 100)


def assert_whole(host, service, at_least):
    """No commit up to the backup is missing, no transfer is half done, and PostgreSQL finds no damage."""
    count, last = map(int, sql(host, service, "select count(*), max(number) from commits").split("|"))
    assert count == last >= at_least
    assert sql(host, service, "select sum(balance) from accounts") == "2000000"
    inside(host, service, "pg_amcheck --install-missing --heapallindexed --parent-check postgres")


def test_a_busy_database_is_recovered_from_s3_after_its_host_is_lost(lab, first, bucket, tmp_path):
    host2, host3 = lab.host("host2"), lab.host("host3")
    busy_database(lab, first, "bkdb", tmp_path, repository=bucket, keys="s3")
    postgres.build(host3, tmp_path / "image3")
    (task,), before = running(first, "bkdb"), commits(host2, "bkdb")
    assert "saved" in ctl(first, "backup bkdb").out
    after = commits(host2, "bkdb")
    eventually(lambda: commits(host2, "bkdb") > after)
    assert [it["id"] for it in running(first, "bkdb")] == [task["id"]], "the pause cost the task its life"
    assert "is not down" in refused(first, "recover host2 --yes")

    host2.kill()
    first.docker("node update --label-add data=yes host3")
    try:
        eventually(lambda: first.docker("node inspect -f {{.Status.State}} host2").out == "down")
        asked = ctl(first, "recover host2", check=False)
        assert re.search(r"bkdb: goes to host3, from backup \w{8} of .* \(\d+ \w+ old\)", asked.out), asked
        assert "nothing was changed" in asked.err
        generation = state(first, "bkdb")["Generation"]
        assert "bkdb: recovered on host3" in ctl(first, "recover host2 --yes", check=False).out
        assert state(first, "bkdb")["Generation"] == generation + 1
        eventually(lambda: [it["node"] for it in running(first, "bkdb")] == ["host3"], 180)
        assert_whole(host3, "bkdb", before)
    finally:
        first.docker("node update --label-rm data host3")
        host2.start()

    eventually(lambda: host2.exec(f"ls {HOME}/set-aside/*/data/PG_VERSION"), 120)
    assert not task_containers(host2, "bkdb")
    first.docker("service rm bkdb")
    eventually(lambda: not task_containers(host3, "bkdb"))
    checked = host3.engine("run", "--rm", "-v", f"bkdb:{PGDATA}", postgres.IMAGE, "pg_checksums", "--check")
    assert re.search(r"Bad checksums: +0", checked.out)


def test_a_dump_of_a_busy_database_restores_as_a_file_that_loads(lab, first, bucket, tmp_path):
    host2 = lab.host("host2")
    busy_database(lab, first, "bkdump", tmp_path, repository=bucket, keys="s3", command="pg_dump -Fc postgres")
    before = commits(host2, "bkdump")
    ctl(first, "backup bkdump")
    assert "restore it with --to" in refused(first, "restore bkdump --yes")
    assert "as the file `dump`" in ctl(first, "restore bkdump --to bkdumped").out

    mounts = ["--mount", "src=bkdumped,dst=/backup", "-ePOSTGRES_PASSWORD=x"]
    first.docker("service", "create", "-d", "--name", "bkload", *mounts, postgres.IMAGE)
    eventually(lambda: sql(host2, "bkload", "select 1"), 120)
    inside(host2, "bkload", "pg_restore --exit-on-error -d postgres /backup/dump")
    assert_whole(host2, "bkload", before)
    first.docker("service rm bkdump bkload")


# --- files -----------------------------------------------------------------------------------------------------------

FILL = """cd /data; echo one > file; ln file link; ln -s /etc/passwd symlink; mkdir shared; chmod 2770 shared
chown 70:71 . shared; echo x > tool; chmod 4755 tool; mkfifo fifo; chmod 750 ."""
DESCRIBE = "find . -printf '%p %y %m %U:%G %n %l\\n' | sort; cat file"


def described(host, folder):
    return host.exec(f"cd {folder} && {DESCRIBE}").out


def test_a_restore_from_a_folder_replaces_the_data_and_sets_the_former_aside(lab, first):
    host2 = lab.host("host2")
    create(first, "bkfiles", repository=FOLDER)
    inside(host2, "bkfiles", FILL)
    saved = described(host2, holds("bkfiles"))
    ctl(first, "backup bkfiles")
    inside(host2, "bkfiles", "echo two > /data/file; touch /data/later")

    assert "with --yes" in refused(first, "restore bkfiles")
    assert inside(host2, "bkfiles", "cat /data/file") == "two"
    ctl(first, "restore bkfiles --yes")
    eventually(lambda: inside(host2, "bkfiles", "cat /data/file") == "one")
    assert described(host2, holds("bkfiles")) == saved
    assert host2.exec(f"ls {HOME}/set-aside/*/data/later").code == 0
    eventually(lambda: not host2.exec(f"ls {HOME}/backups").out)

    plain_restic(host2, f"{FOLDER}/bkfiles", f"restore latest --target {FOLDER}/plain")
    assert described(host2, f"{FOLDER}/plain/data") == saved
    first.docker("service rm bkfiles")


@pytest.fixture(scope="module")
def sftp(first):
    """The repository, the private key and the server's host keys. The secret `ssh` has both."""
    first.exec("useradd -m -p '*' keeper; su keeper -c \"ssh-keygen -qN '' -t ed25519 -f ~/.ssh/key\"")
    key = first.exec("cd ~keeper/.ssh; cp -p key.pub authorized_keys; cat key").out
    known = first.exec(f"ssh-keyscan {first.address}").out
    first.docker("secret create ssh -", stdin=f"{key}\n{known}\n")
    return f"sftp://keeper@{first.address}:22/store", key, known


def test_sftp_works_with_both_versions_and_checks_the_server(lab, first, sftp):
    host2, host3 = lab.host("host2"), lab.host("host3")
    repository, key, _ = sftp
    other = first.exec("cut -d' ' -f1,2 ~keeper/.ssh/key.pub").out
    first.docker("secret create other-server -", stdin=f"{key}\n{first.address} {other}\n")
    create(first, "bksftp", repository=repository, keys="other-server")
    inside(host2, "bksftp", FILL)
    assert "Host key verification failed" in refused(first, "backup bksftp")
    health = state(first, "bksftp")["Health"]
    assert health["State"] == "failed" and health["Failed"]

    first.docker("service update -d --label-add swarm.backup.keys=ssh bksftp")
    ctl(first, "backup bksftp")
    assert state(first, "bksftp")["Health"]["State"] == "ok"
    assert first.exec("ls ~keeper/store/bksftp/snapshots").lines
    ctl(first, "restore bksftp --to bkcopy --node host3")
    assert described(host3, holds("bkcopy")) == described(host2, holds("bksftp"))
    first.docker("service rm bksftp")


@pytest.mark.parametrize("secret", ["s3", "ssh"])
def test_another_host_fetches_a_state_backup_with_only_the_password_and_the_keys(lab, first, bucket, sftp, secret):
    repository, keys = (bucket, s3.KEYS) if secret == "s3" else (sftp[0], "\n".join(sftp[1:]))
    first.docker(f"secret create state-{secret} -", stdin="password-of-the-state\n")
    first.exec(f"{CTL} state set --repository {repository} --password state-{secret} --keys {secret}", timeout=240)
    first.exec(f"{CTL} state off")

    script = f"""set -e; cd $(mktemp -d); trap 'rm -r $PWD' EXIT
        cat > keys; echo password-of-the-state > password
        {CTL} state fetch --key-file password --access-file keys state {repository} > /dev/null
        {CTL} state check --key-file password state"""
    checked = lab.host("host2").exec(script, stdin=keys, timeout=240).out
    assert first.docker("info -f {{.Swarm.Cluster.ID}}").out in checked


def test_a_schedule_saves_the_volumes_of_a_task_together_and_they_come_back_together(lab, first, bucket):
    host3 = lab.host("host3")
    options = labels(repository=bucket, keys="s3", schedule="* * * * *", keep=1)
    mounts = ["--mount=src=bkone,dst=/one", "--mount=src=bktwo,dst=/two", "--constraint=node.hostname==host3"]
    counting = "i=0; while :; do i=$((i+1)); echo $i >> /one/n; echo $i >> /two/n; usleep 2000; done"
    clusterkit.create(first, "bkpair", *mounts, *options, command=("sh", "-c", counting))
    eventually(lambda: state(first, "bktwo")["Health"]["Last"], 180)
    first.docker("service update -d --label-rm swarm.backup.schedule bkpair")
    ctl(first, "backup bkone")

    counts = []
    for volume in ("bkone", "bktwo"):
        scheduled, kept = plain_restic(host3, f"{bucket}/{volume}", "snapshots --json").json
        assert "cause=scheduled" in scheduled["tags"] and "cause=manual" in kept["tags"]
        assert kept["id"][:8] in ctl(first, f"backups {volume}").out
        counts.append(len(plain_restic(host3, f"{bucket}/{volume}", "dump latest /data/n").lines))
    assert counts[0] - counts[1] in (0, 1)

    inside(host3, "bkpair", "touch /one/late /two/late")
    assert "would run on that mix" in refused(first, "restore bkone --yes")
    ctl(first, "restore bkone --yes --together")
    assert inside(host3, "bkpair", "ls /one; ls /two").split() == ["n", "n"]
    assert "would run on that mix" in refused(first, "restore bkone --yes")  # the task has written to bktwo since
    first.docker("service rm bkpair")
    for host in lab:
        found = f"grep -rlaF -e {PASSWORD} -e {s3.SECRET_KEY} /var/lib/swarm-agent {HOME} /var/log /run/log /tmp"
        assert not host.exec(found, check=False).out


def test_a_pause_ends_when_the_agent_dies_or_its_time_is_up(lab, first):
    host2 = lab.host("host2")
    create(first, "bkpause", repository=FOLDER)
    (container,) = task_containers(host2, "bkpause")
    slow = s3.path_on(host2, "/usr/local/bin/rsync")
    slow.write_text(f'#!/bin/sh\n[ -e {HOME}/backups/*/paused ] && exec sleep 1000\nexec /usr/bin/rsync "$@"\n')
    slow.chmod(0o755)

    def is_paused():
        return host2.engine("inspect", "-f", "{{.State.Paused}}", container).out == "true"

    try:
        first.exec(f"systemd-run --collect {CTL} volume backup bkpause")
        eventually(is_paused)
        host2.exec("mkdir -p /run/systemd/system/swarm-agent.service.d")
        host2.exec("printf '[Service]\\nRestartSec=1h\\n' > /run/systemd/system/swarm-agent.service.d/slow.conf")
        host2.exec("systemctl daemon-reload; systemctl kill --kill-whom=main -s KILL swarm-agent")
        eventually(lambda: not is_paused())
    finally:
        slow.unlink()
        host2.exec("rm -f /run/systemd/system/swarm-agent.service.d/slow.conf; systemctl daemon-reload")
        host2.exec("systemctl restart swarm-agent")
    eventually(lambda: "Job" not in state(first, "bkpause") and running(first, "bkpause"))

    first.docker("service update -d --label-add swarm.backup.max_pause=1ms bkpause")
    for _ in range(3):  # the time runs out while the engine still works on the pause
        assert "raise swarm.backup.max_pause" in refused(first, "backup bkpause")
        assert not is_paused()
    first.docker("service rm bkpause")


def test_neither_a_vanished_repository_nor_a_pruned_volume_gives_a_backup(lab, first):
    host2 = lab.host("host2")
    create(first, "bkgone", repository=FOLDER)
    ctl(first, "backup bkgone")
    host2.exec(f"rm -r {FOLDER}/bkgone")
    assert "although it held backups" in refused(first, "backup bkgone")
    ctl(first, "backup bkgone --init")

    first.docker("service rm bkgone")
    eventually(lambda: not task_containers(host2, "bkgone"))
    host2.exec(f"rm -r {holds('bkgone')}")  # the agent holds a volume only while it has its folder
    remove = "docker ps -aq --filter volume=bkgone | xargs -r docker rm -f; docker volume rm bkgone"
    eventually(lambda: host2.exec(remove))
    assert "vanished" in refused(first, "backup bkgone")
    ctl(first, "restore bkgone --yes")
    assert "bkgone" in host2.engine("volume ls -q").lines


def test_a_volume_with_only_a_dump_starts_empty_only_on_request(lab, first, bucket):
    host2, host3 = lab.host("host2"), lab.host("host3")
    create(first, "bktext", repository=bucket, keys="s3", command="echo content", keep=1)
    ctl(first, "backup bktext")
    dump = state(first, "bktext")["Health"]["Last"]["ID"][:8]
    for name in [volume["Name"] for volume in ctl(first, "ls --json").json]:
        if name != "bktext":
            ctl(first, f"release {name}")
    host2.kill()
    first.docker("node update --label-add data=yes host3")
    try:
        eventually(lambda: first.docker("node inspect -f {{.Status.State}} host2").out == "down")
        assert "not recovered: bktext" in refused(first, "recover host2 --yes")
        assert "starts EMPTY on host3" in ctl(first, "recover host2 --empty --yes").out
        eventually(lambda: [it["node"] for it in running(first, "bktext")] == ["host3"])
        assert host3.exec(f"cat {holds(f'bktext-dump-{dump}')}/dump").out == "content"
        ctl(first, "backup bktext")
        assert re.search(rf"{dump} .* earlier data", ctl(first, "backups bktext").out)
        first.docker("service rm bktext")
    finally:
        first.docker("node update --label-rm data host3")
        host2.start()


def test_backups_in_a_folder_outlast_a_crash_and_a_move_and_do_not_block_a_recovery(lab, first):
    host2, host3 = lab.host("host2"), lab.host("host3")
    for name in [volume["Name"] for volume in ctl(first, "ls --json").json]:
        ctl(first, f"release {name}")
    eventually(lambda: first.docker("node inspect -f {{.Status.State}} host2").out == "ready")
    create(first, "bkhere", repository=FOLDER)
    at_risk = "on the disk of host2, and would be lost with that host"
    assert at_risk in ctl(first, "backup bkhere").out and at_risk in ctl(first, "ls").out

    # A restic that is killed leaves its lock. The agent removes it from inside its sandbox.
    repository = f"{FOLDER}/bkhere"
    host2.exec(f"sleep 6 | RESTIC_PASSWORD={PASSWORD} timeout -s KILL 5 restic -r {repository} backup --stdin; true")
    assert host2.exec(f"ls {repository}/locks").out
    ctl(first, "backup bkhere")
    assert not host2.exec(f"ls {repository}/locks").out

    first.docker("service update --quiet --constraint-rm node.labels.data==yes bkhere")
    assert "a move does not transfer them" in ctl(first, "move bkhere host3").out
    assert ctl(first, "backups bkhere").out.count("only on host2") == 2
    assert "on the disk of host2, which host3 cannot read" in refused(first, "restore bkhere --yes")
    ctl(first, "backup bkhere")
    host3.kill()
    try:
        eventually(lambda: first.docker("node inspect -f {{.Status.State}} host3").out == "down")
        assert "not recovered: bkhere" in refused(first, "recover host3 --node host1 --yes")
        assert "not recovered: bkhere" in refused(first, "recover host3 --node host1 --empty --yes")
        assert "bkhere: recovered on host2" in ctl(first, "recover host3 --yes").out
        assert ctl(first, "inspect bkhere --json").json["State"] == "ready"
        first.docker("service rm bkhere")
    finally:
        host3.start()
