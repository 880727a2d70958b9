"""Records the data that a release's agent writes: a manager's and a worker's state folder and volumes, and a backup.

    .venv/bin/python -m tests.releases.record_data COMMIT

The release's own agent runs on two hosts of the test lab and gets objects of every kind. The result goes to
tests/releases/data/COMMIT/, where tests/unit/node/test_released_data.py finds it. Its keys belong to a cluster that no
longer exists. Run this once for each release, and never change the result.
"""

import argparse
import contextlib
import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from tests.support import s3
from tests.support.clusterkit import nodes, outside, running, with_agents
from tests.support.labkit import ROOT, Lab, run
from tests.support.routers import routers
from tests.support.upgrading import python_of
from tests.support.waiting import eventually

DATA = Path(__file__).parent / "data"
PASSPHRASE = "recorded for tests"
HOME = "/opt/recorded-agent"
STATE = "/var/lib/swarm-agent"
UNITS = "swarm-agent.socket swarm-agent"
LISTS = ("nodes", "services", "tasks", "secrets", "configs")

WEB = """service create --detach --name web --replicas 2 --network name=back,alias=site --publish 8080:80
    --secret source=password,target=db,mode=0400 --config source=settings,target=/etc/app.conf --env MODE=old
    --label team=shop --label swarm.task.shm_size=32m --container-label tier=front --constraint node.platform.os==linux
    --placement-pref spread=node.labels.zone --limit-memory 64m --reserve-cpu 0.01
    --mount type=volume,src=data,dst=/data
    --health-cmd true --health-interval 1s --update-order start-first --update-monitor 1s --restart-max-attempts 3
    --log-driver json-file --log-opt max-size=1m --host db:192.0.2.1 --ulimit nofile=1000:2000 alpine sleep 1d"""
OTHERS = (
    "--name everywhere --mode global --publish mode=host,target=80,published=8081 alpine sleep 1d",
    "--name once --mode replicated-job alpine true",
    "--name nightly --mode replicated-job --label 'swarm.job.cron=0 3 1 1 *' alpine true",
    "--name failing --restart-condition none alpine false",
    "--name waiting --constraint node.labels.zone==none alpine true",
)
LEDGER = """service create --name ledger --mount src=ledger,dst=/data --constraint node.role==worker --stop-signal KILL
    --label swarm.volumes=managed --label swarm.http.host=ledger.test --label swarm.backup.password=password
    --label swarm.backup.repository=/var/backups/recorded --label swarm.backup.keep=3
    alpine sh -c 'echo kept > /data/file; exec httpd -f'"""
BROKER = """service create --name broker_queue --mount src=broker_data,dst=/data --constraint node.role==manager
    --label com.docker.stack.namespace=broker --label swarm.task.compose=true --label swarm.volumes=managed
    --container-label com.docker.stack.namespace=broker --stop-signal KILL
    alpine sh -c 'hostname > /data/name; exec sleep 1d'"""
VOLUMES = "volumes/ledger volumes/broker_data swarm-volumes swarm-logs"  # below the engine's data root


def archive_of(commit, python):
    """Build the release's archive with its own sources and its own script."""
    with tempfile.TemporaryDirectory() as folder:
        sources = subprocess.run(["git", "archive", commit], cwd=ROOT, capture_output=True, check=True).stdout
        subprocess.run(["tar", "-x", "-C", folder], input=sources, check=True)
        options = ["--cache", str(ROOT / ".cache"), "--python", python]
        return Path(run([sys.executable, f"{folder}/agent/package.py", *options], timeout=900).json["archive"])


def path_on(host, path):
    """A path of the host, as this machine reaches it."""
    return Path(*host.socket().parts[:4], path.lstrip("/"))


def program(name):
    """The command that runs a program of the release, wherever that release has its code."""
    script = f'from importlib.metadata import distribution; distribution("swarm-agent").entry_points["{name}"].load()()'
    return f"env PYTHONPATH={HOME} SWARMCTL_PASSPHRASE='{PASSPHRASE}' python3 -c '{script}'"


@contextlib.contextmanager
def released_agent(host, archive):
    """Run the release in place of the installed agent."""
    host.exec(f"systemctl stop {UNITS}; rm -rf {HOME}; mkdir {HOME}")
    run(["tar", "-xzf", str(archive), "-C", str(path_on(host, HOME))], timeout=300)
    start(host)
    try:
        yield
    finally:
        host.exec("systemctl stop recorded-agent", check=False)
        host.exec(f"rm -rf {HOME}; systemctl start --no-block {UNITS}")


def start(host):
    host.exec(f"systemd-run --collect --unit recorded-agent {program('swarm-agent')}")
    eventually(lambda: host.docker("version", check=False).code == 0, timeout=60)


def fill(manager, worker):
    """Create a cluster with autolock, a removed node, and objects of every kind in several states."""
    manager.docker(f"swarm init --autolock --snapshot-interval 25 --advertise-addr {manager.address}")
    join = f"swarm join --token {manager.docker('swarm join-token -q worker').out} {manager.address}:2377"
    worker.docker(join)
    removed = worker.docker("info --format {{.Swarm.NodeID}}").out
    worker.docker("swarm leave")
    manager.docker(f"node rm --force {removed}")
    worker.docker(join)
    eventually(lambda: [node["Status"] for node in nodes(manager)] == ["Ready", "Ready"], timeout=60)
    manager.docker(f"node update --label-add zone=east {worker.name}")
    manager.docker("network create -d overlay --attachable --subnet 10.99.0.0/24 --label tier=back back")
    manager.docker("secret create --label owner=db password -", stdin="hunter2")
    manager.docker("config create settings -", stdin="größe = 3\n")
    manager.docker(WEB)
    eventually(lambda: len(running(manager, "web")) == 2, timeout=120)
    manager.docker("service update --detach --env-add MODE=new web")
    for service in OTHERS:
        manager.docker(f"service create --detach {service}")
    worker.docker("run --detach --name plain --network back alpine sleep 1d")
    manager.exec(f"{program('swarmctl')} ui token create reader", check=False)  # 0.3 has no page
    state = "service inspect --format {{.UpdateStatus.State}} web"
    eventually(lambda: manager.docker(state, check=False).out == "completed", timeout=120)
    eventually(lambda: len(running(manager, "everywhere")) == 2, timeout=120)


def add_volume_and_route(manager):
    """A service with a certificate, and a managed volume that has moved to the manager and has a backup."""
    manager.docker(LEDGER, timeout=120)
    manager.docker("service update --detach --constraint-rm node.role==worker ledger")
    for command in (f"volume move ledger {manager.name}", "volume backup ledger", "route renew ledger.test"):
        manager.exec(f"{program('swarmctl')} {command}", timeout=240)
    eventually(lambda: running(manager, "ledger"), timeout=120)


def call(manager, method, path, body=None):
    """Call the agent's own API, and return whether the release has the call. No other error is accepted."""
    request = ["-X", method, *(["--json", json.dumps(body)] if body else []), f"http://agent/swarm-agent/v1/{path}"]
    answer = run(["curl", "-s", "--unix-socket", str(manager.socket()), "--write-out", "\n%{http_code}", *request])
    status = int(answer.lines[-1])
    assert status < 300 or status == 404, answer
    return status < 300


def record_stack(manager, stack, **entry):
    """Give a stack without a history an entry. From 0.11 on, only a release does that."""
    if not call(manager, "POST", "deployments", {"Stack": stack, **entry}) and submit_release(
        manager, stack, Entry=entry
    ):
        eventually(lambda: api(manager, f"swarm-agent/v1/releases?stack={stack}")[-1]["Result"])


def submit_release(manager, stack, **fields):
    """Return whether the agent has the call, as it does from 0.11 on."""
    own = [it for it in api(manager, "services") if it["Spec"]["Name"].startswith(f"{stack}_")]
    seen = {it["ID"]: it["Version"]["Index"] for it in own}
    return call(manager, "POST", "releases", {"ID": f"{stack:0<24}", "Stack": stack, "SeenServices": seen, **fields})


def add_open_release(manager):
    """A release that waits for a service without a host, so that its step is stored."""
    labels = {"com.docker.stack.namespace": "stuck"}
    template = {"ContainerSpec": {"Image": "alpine"}, "Placement": {"Constraints": ["node.labels.zone==none"]}}
    spec = {"Name": "stuck_web", "Labels": labels, "TaskTemplate": template}
    step = {"Action": "declare", "Kind": "service", "Name": "stuck_web", "Service": spec}
    submit_release(manager, "stuck", Entry={}, Terms={"Timeout": 86400}, Steps=[step], Total=1)


def add_history(manager):
    """A stack that is gone, with a kept deployment and a retired secret. Releases before 0.6 record nothing."""
    manager.docker("secret create gone_key -", stdin="old")
    manager.docker(
        "service create -d --name gone_web -l com.docker.stack.namespace=gone --secret gone_key --replicas 0 alpine"
    )
    inputs = {"Checkouts": ["recorder"], "Files": {"compose.yaml": "project"}, "Sources": {"PASSWORD": "cluster"}}
    record_stack(manager, "gone", Inputs=inputs)
    manager.docker("service rm gone_web")
    manager.docker("secret rm gone_key")


def add_failed_run(manager):
    """A job whose run has failed. Releases before 0.8 keep only its task."""
    manager.docker("service create -d --name broken --mode replicated-job --restart-condition none alpine false")
    eventually(lambda: "Failed" in manager.docker("service ps broken").out, timeout=120)


def add_kept_log(manager):
    """The log of a removed service, long enough to be compressed. Releases before 0.8 keep no logs."""
    options = "-l com.docker.stack.namespace=logged --mode replicated-job --constraint node.role==manager"
    manager.docker(f"service create --name logged_counter {options} alpine seq 500", timeout=120)
    manager.docker("service rm logged_counter")


def add_log_purge(manager):
    """Releases before 0.8 lack the call."""
    call(manager, "DELETE", "logs?stack=gone")


def add_preview(manager):
    """Releases before 0.9 lack the calls."""
    settings = {"Domain": "preview.test", "Limit": 5, "Lifetime": 86400, "Memory": 2**29}
    if call(manager, "POST", "preview-setups/branched", settings):
        call(manager, "POST", "previews", {"Project": "branched", "Branch": "a", "Hosts": ["a.preview.test"]})


def add_maintenance(manager):
    """A route in maintenance and with an error page. Routers save both pages. Releases before 0.8 lack the call."""
    labels = "-l com.docker.stack.namespace=closed -l swarm.http.host=closed.test"
    manager.docker(f"service create -d --name closed_web {labels} --replicas 0 alpine")
    settings = {"Allow": ["::1"], "RetryAfter": 60, "Page": "<p>Zurück"}
    if call(manager, "POST", "maintenance/closed", {"Settings": settings, "User": "recorder"}):
        manager.docker("config create closed_sorry -", stdin="<p>Störung")
        page = "--label-add swarm.http.error_page=closed_sorry --label-add swarm.http.compress=true"
        manager.docker(f"service update -d {page} closed_web")


def add_variable(manager):
    """A stack's variable with an earlier value. Releases before 0.7 lack the call."""
    for value in ("earlier", "pa$$\n"):
        change = {"Set": {"PASSWORD": {"Data": value, "Files": [".env"]}}, "User": "recorder"}
        call(manager, "POST", "variables/gone", change)


def add_variable_expiry(manager):
    """A stack that has left only a variable. Releases before 0.9 keep it for ever."""
    manager.docker("service create -d --name left_web -l com.docker.stack.namespace=left --replicas 0 alpine")
    call(manager, "POST", "variables/left", {"Set": {"TOKEN": {"Data": "old"}}})
    record_stack(manager, "left")
    manager.docker("service rm left_web")
    call(manager, "DELETE", "deployments?stack=left")


def add_access_key(manager):
    """Releases before 0.7 lack the call."""
    key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI" + "A" * 43
    grant = {"Role": "deploy", "Stacks": ["gone"], "Allow": ["bind=/srv"]}
    call(manager, "POST", "access-keys", {"Name": "ci", "PublicKey": key, "Grant": grant, "ExpiresAt": "2999-01-01"})


def add_receiver(manager):
    """A heartbeat that fails, so that its receiver is stored. Releases before 0.6 lack the command."""
    notify = f"{program('swarmctl')} notify"
    if manager.exec(f"{notify} set -", stdin="heartbeat=http://127.0.0.1:9/", check=False).code == 0:
        eventually(lambda: "refused" in manager.exec(f"{notify} ls").out)


def add_state_backup(manager):
    """A state backup in the repository that the hosts keep. Releases before 0.6 lack the command."""
    state = f"{program('swarmctl')} state"
    if manager.exec(f"{state} --help", check=False).code == 0:
        manager.docker("secret create state-password -", stdin=PASSPHRASE)
        manager.exec(f"{state} set --repository cluster --password state-password", timeout=240)


def add_proof(manager):
    """A proof of the volume's backup. Releases before 0.7 lack the command."""
    verify = f"{program('swarmctl')} volume verify"
    if manager.exec(f"{verify} --help", check=False).code == 0:
        manager.exec(f"{verify} ledger", timeout=240)


def add_default_backups(manager):
    """Releases before 0.10 lack the call."""
    call(manager, "POST", "default-backups", {"Password": "a password for the defaults", "Zone": "Europe/Berlin"})


def add_tag_check(manager):
    """A tag whose registry does not answer. Releases before 0.10 lack the calls."""
    image = f"localhost:9/app:1@sha256:{'1' * 64}"
    manager.docker(f"service create -d --name pinned --no-resolve-image --replicas 0 {image}")
    if call(manager, "POST", "images/tags/daily?on=1"):
        call(manager, "POST", "images/tags/check")


def add_data_notes(manager):
    """A service on a volume that Compose has created. From 0.10 on, its host notes the task's names with the data.

    The host keeps a file of its own only for the host name of an earlier container.
    """
    manager.engine("volume create --label com.docker.compose.project=broker broker_data")
    former = {"Service": "queue", "Slot": 1, "Hostname": "0123456789ab", "Sources": ["broker_data"]}
    call(manager, "POST", "host-names", [former])
    manager.docker(BROKER, timeout=120)


def await_usage(manager):
    """The hosts save their figures once a minute. Releases before 0.10 lack the call."""
    if call(manager, "GET", "usage"):
        time.sleep(65)


def add_offsite_copy(manager, stack):
    """A copy on an S3 server that runs until `stack` closes. Releases before 0.7 lack the command."""
    offsite = f"{program('swarmctl')} offsite"
    if manager.exec(f"{offsite} --help", check=False).code == 0:
        url = stack.enter_context(s3.server(manager))
        manager.exec(f"{offsite} set s3:{url}/offsite --keys-file -", stdin=s3.KEYS, timeout=240)


def api(host, path):
    return run(["curl", "-sf", "--unix-socket", str(host.socket()), f"http://agent/v1.41/{path}"]).json


def backup(manager):
    """Save a backup, and return the API's objects if they did not change meanwhile."""

    def objects():
        return [api(manager, "swarm"), *(one for path in LISTS for one in api(manager, path))]

    before = objects()
    manager.exec(f"rm -f {HOME}/backup; {program('swarmctl')} state save {HOME}/backup")
    return before if objects() == before else None


def record(commit, lab):
    manager, worker = lab.host("host1"), lab.host("host2")
    archive, folder = archive_of(commit, python_of(manager)), DATA / commit
    folder.mkdir(parents=True, exist_ok=True)
    with released_agent(manager, archive), released_agent(worker, archive), contextlib.ExitStack() as stack:
        fill(manager, worker)
        stack.enter_context(routers(manager, [worker]))
        add_volume_and_route(manager)
        add_history(manager)
        add_failed_run(manager)
        add_kept_log(manager)
        add_log_purge(manager)
        add_maintenance(manager)
        add_preview(manager)
        add_variable(manager)
        add_variable_expiry(manager)
        add_access_key(manager)
        add_default_backups(manager)
        add_tag_check(manager)
        add_data_notes(manager)
        add_receiver(manager)
        add_state_backup(manager)
        add_proof(manager)
        add_offsite_copy(manager, stack)
        add_open_release(manager)
        await_usage(manager)
        key = manager.docker("swarm unlock-key -q").out
        shown = eventually(lambda: backup(manager), timeout=120)
        (folder / "cluster.snapshot").write_bytes(path_on(manager, f"{HOME}/backup").read_bytes())
        for name, host in (("manager", manager), ("worker", worker)):
            host.exec("systemctl stop recorded-agent")
            state = [str(folder / f"{name}.tar.gz"), "-C", str(path_on(host, STATE))]
            run(["tar", "--exclude=./images/spares", "-czf", *state, "."])  # spares hold other people's programs
            volumes = [str(folder / f"{name}-volumes.tar.gz"), "-C", str(path_on(host, "/var/lib/docker"))]
            options = ["--ignore-failed-read", "--xattrs", "--xattrs-include=trusted.*"]
            run(["tar", *options, "-czf", *volumes, *VOLUMES.split()])
        facts = {"unlock_key": key, "passphrase": PASSPHRASE, "api": shown}
        (folder / "record.json").write_text(json.dumps(facts, indent=1) + "\n")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("commit", help="the release's commit or tag")
    commit, lab = parser.parse_args().commit, with_agents(Lab.up(3))
    outside(lab)
    try:
        record(commit, lab)
    finally:
        lab.host("host2").engine("rm --force plain", check=False)
        for name in ("host1", "host2"):
            lab.host(name).docker("swarm leave --force", check=False, timeout=120)
            lab.host(name).engine("volume rm --force ledger broker_data", check=False)
            lab.host(name).exec("rm -rf /var/lib/docker/swarm-volumes /var/backups/recorded")


if __name__ == "__main__":
    main()
