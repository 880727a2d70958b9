"""A real S3 server on a lab host, beside the lab or on this machine: SeaweedFS from conda-forge."""

import contextlib
import json
import shlex
import shutil
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

from ansible_collections.swarm.lab.plugins.module_utils import hosts
from ansible_collections.swarm.lab.plugins.module_utils.engine import docker
from ansible_collections.swarm.lab.plugins.module_utils.identity import container_name, network_name, s3_address

from tests.support import programs
from tests.support.waiting import eventually
from tests.unit.ports import free_port

PORT = 8333
VOLUME_PORT = 8334  # the default is 8080, which services of the tests publish on the same host
ACCESS_KEY, SECRET_KEY = "backups", "s3-key-of-the-lab"
KEYS = f"AWS_ACCESS_KEY_ID={ACCESS_KEY}\nAWS_SECRET_ACCESS_KEY={SECRET_KEY}\n"
HOME = "/var/lib/s3"
_USER = {
    "name": "backups",
    "credentials": [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}],
    "actions": ["Admin", "Read", "Write", "List"],
}
PREFIX_KEYS = "AWS_ACCESS_KEY_ID=limited\nAWS_SECRET_ACCESS_KEY=limited-key\n"
_PREFIX_USER = {
    "name": "limited",
    "credentials": [{"accessKey": "limited", "secretKey": "limited-key"}],
    "actions": [f"{action}:backups/app/*" for action in ("Read", "Write", "List")],
}


def path_on(host, path):
    """Where this machine sees a file of the host."""
    return Path(*host.socket().parts[:4], path.lstrip("/"))  # the socket is below /proc/PID/root


@contextlib.contextmanager
def server(host):
    """Yield the server's URL. Its buckets go when the block ends."""
    host.exec(f"systemctl stop s3; rm -rf {HOME}; mkdir -p {HOME}/data")
    shutil.copy(programs.from_conda_forge("weed", "seaweedfs>=4,<5"), path_on(host, f"{HOME}/weed"))
    path_on(host, f"{HOME}/users.json").write_text(json.dumps({"identities": [_USER]}))
    host.exec(
        f"systemd-run --unit s3 --collect -p KillSignal=SIGKILL {HOME}/weed server -dir={HOME}/data -ip=127.0.0.1 "
        f"-master.telemetry=false -master.volumeSizeLimitMB=64 -volume.max=100 -volume.minFreeSpace=0 "
        f"-volume.port={VOLUME_PORT} -s3 -s3.ip.bind={host.address} -s3.port={PORT} -s3.config={HOME}/users.json"
    )
    url = f"http://{host.address}:{PORT}"
    try:
        eventually(lambda: _refuses_strangers(url), 120)
        yield url
    finally:
        host.exec(f"systemctl stop s3; rm -rf {HOME}")


def start_beside(home):
    """Run a server in a container of the lab's network, unless it runs, and return its URL. It outlasts the hosts."""
    state, name = home.load(), container_name(home.identity, "s3")
    address = s3_address(state.network)
    if "s3" not in hosts.machines(home):
        users = shlex.quote(json.dumps({"identities": [_USER]}))
        script = (
            f"mkdir -p {HOME}; echo {users} >/users.json; exec /weed server -dir={HOME} -ip=127.0.0.1 "
            "-master.telemetry=false -master.volumeSizeLimitMB=64 -volume.max=100 -volume.minFreeSpace=0 "
            f"-s3 -s3.ip.bind={address} -s3.port={PORT} -s3.config=/users.json"
        )
        weed = programs.from_conda_forge("weed", "seaweedfs>=4,<5")
        place = ["--network", network_name(home.identity), "--ip", address, *hosts.labels_of(home, "s3")]
        docker("create", "--name", name, *place, "--entrypoint", "/bin/sh", state.image, "-c", script)
        docker("cp", str(weed), f"{name}:/weed")
    docker("start", name)
    url = f"http://{address}:{PORT}"
    eventually(lambda: _refuses_strangers(url), 120)
    return url


def stop_beside(home):
    """Remove that server with its buckets."""
    if "s3" in hosts.machines(home):
        docker("rm", "--force", "--volumes", container_name(home.identity, "s3"))


def _refuses_strangers(url):
    try:
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{url}/bucket", timeout=5).close()
    except urllib.error.HTTPError as error:
        error.close()
        return error.code == 403
    return False


@contextlib.contextmanager
def on_loopback(folder):
    """Yield the URL of a server on this machine. `PREFIX_KEYS` may use only backups/app."""
    (folder / "users.json").write_text(json.dumps({"identities": [_USER, _PREFIX_USER]}))
    names = [f"{part}.port{kind}" for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")]
    ports = {name: free_port() for name in names}
    command = [
        programs.from_conda_forge("weed", "seaweedfs>=4,<5"), "server", f"-dir={folder}", "-ip=127.0.0.1",
        "-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=100", "-volume.minFreeSpace=0", "-s3",
        f"-s3.config={folder}/users.json", "-s3.port.iceberg=0", *(f"-{name}={port}" for name, port in ports.items()),
    ]  # fmt: skip
    url = f"http://127.0.0.1:{ports['s3.port']}"
    with (folder / "log").open("wb") as log, subprocess.Popen(command, cwd=folder, stdout=log, stderr=log) as process:
        try:
            eventually(lambda: _refuses_strangers(url), 120)
            yield url
        finally:
            process.kill()
