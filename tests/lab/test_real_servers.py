"""gunicorn, node and nginx as routed tasks: their starts, their stops, and who may reach them."""

import contextlib
import json
from types import SimpleNamespace

import pytest

from tests.support.clusterkit import cluster, running, task_containers
from tests.support.debian_files import archive_of
from tests.support.routers import Connection, routers
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

FILES = {
    "Dockerfile": """
FROM scratch
ADD files.tar /
COPY passwd group /etc/
COPY app.py app.js nginx.conf stream /tmp/
WORKDIR /tmp
""",
    "passwd": "root:x:0:0::/:\n",
    "group": "root:x:0:\n",
    "stream": "x" * 8000,
    "app.py": """
import time

def application(environ, start):
    start("200 OK", [])
    for _ in range(8 if environ["PATH_INFO"] == "/stream" else 0):
        yield b"x" * 1000
        time.sleep(0.7)
""",
    "app.js": """
const serve = async (request, response) => {
  for (let left = request.url == "/stream" ? 8 : 0; left; left--) {
    response.write("x".repeat(1000));
    await new Promise((done) => setTimeout(done, 700));
  }
  response.end();
};
for (const port of [8000, 9229]) require("http").createServer(serve).listen(port);
""",
    "nginx.conf": """
daemon off; user root root; pid nginx.pid; events {}
http {
  client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
  access_log off;
  server { listen 8000; root /tmp; limit_rate 1200; location = / { return 200; } }
}
""",
}
GUNICORN = "python3.11 -m gunicorn --threads 2 app"  # by default it listens on 127.0.0.1:8000
COMMANDS = {
    "gunicorn": f"{GUNICORN} --graceful-timeout 0 --bind :8000",
    "node": "node app.js",
    "nginx": "nginx -p /tmp -c nginx.conf -e stderr",
}
CONNECT = "import socket, sys; socket.create_connection((sys.argv[1], sys.argv[2]), 3)"


def route(name):
    return [f"swarm.http.host={name}.test", "swarm.http.port=8000"]


@pytest.fixture(scope="module")
def site(lab, tmp_path_factory):
    """host1 is the router, and host2 runs the tasks. nginx is older than its route; the others have no network."""
    first, second, folder = cluster(lab), lab.host("host2"), tmp_path_factory.mktemp("servers")
    programs = [
        "usr/sbin/nginx",
        "usr/bin/node",
        "usr/bin/python3.11",
        "usr/lib/python3.11/lib-dynload/*.so",
        "bin/sh",
        "bin/sleep",
    ]
    trees = ["usr/lib/python3.11", "usr/lib/python3", "usr/share/nodejs"]
    files = archive_of("web-servers", "nginx,nodejs,gunicorn,dash,coreutils", programs, trees=trees)
    (folder / "files.tar").write_bytes(files.read_bytes())
    for name, text in FILES.items():
        (folder / name).write_text(text)
    second.engine("build", "--force-rm", "--tag", "servers", str(folder), timeout=600)
    first.docker("network create --driver overlay own")
    with routers(first, [first]) as trust:
        found = SimpleNamespace(first=first, second=second, trust=trust)
        for name, command in COMMANDS.items():
            own = "--network own" if name == "nginx" else " ".join(f"--label {label}" for label in route(name))
            options = "--init --constraint node.hostname==host2 --stop-grace-period 2m --update-monitor 200ms"
            first.docker(f"service create --name {name} {own} {options} servers {command}", timeout=180)
        first.docker("service", "update", "--detach", *(f"--label-add={label}" for label in route("nginx")), "nginx")
        for name in COMMANDS:
            eventually(lambda name=name: status(found, name) == 200)
        yield found


def status(site, name):
    with contextlib.closing(Connection(site.first, f"{name}.test", site.trust)) as connection:
        connection.request("GET", "/")
        return connection.getresponse().status


def outcome(site, name):
    """The state in which the service's update ends."""

    def ended():
        state = site.first.docker(f"service inspect {name}").json[0].get("UpdateStatus", {}).get("State", "")
        return state.endswith(("completed", "paused")) and state

    return eventually(ended, timeout=180)


def test_a_label_opens_one_port_to_the_router_and_none_to_other_routed_services(site):
    (target,), (other,) = task_containers(site.second, "node"), task_containers(site.second, "gunicorn")
    (network,) = site.second.engine(f"inspect {target}").json[0]["NetworkSettings"]["Networks"].values()
    for port in ("8000", "9229"):
        connect = ("-c", CONNECT, network["IPAddress"], port)
        site.second.engine("exec", target, "python3.11", *connect)
        assert "timed out" in site.second.engine("exec", other, "python3.11", *connect, check=False).err
        assert (site.first.exec("python3", *connect, check=False).code == 0) == (port == "8000")


@pytest.mark.parametrize("name", COMMANDS)
def test_an_answer_that_streams_ends_before_the_stop_signal(site, name):
    with contextlib.closing(Connection(site.first, f"{name}.test", site.trust)) as connection:
        connection.request("GET", "/stream")
        response = connection.getresponse()
        site.first.docker(f"service update --detach --force {name}")
        assert response.read().decode() == FILES["stream"]
    assert outcome(site, name) == "completed"


@pytest.mark.parametrize(
    "options", ["--update-order stop-first", "--update-order start-first --health-cmd true --health-interval 1s"]
)
def test_a_version_that_never_listens_on_the_routed_port_is_rolled_back(site, options):
    options += " --update-failure-action rollback --label-add swarm.task.start_within=8s"
    site.first.docker(f"service update --detach {options} --args '{GUNICORN}' gunicorn")
    assert outcome(site, "gunicorn") == "rollback_completed"
    errors = site.first.docker("service ps --no-trunc --format {{.Error}} gunicorn").out
    assert "accepts no connection on the routed port 8000" in errors
    assert status(site, "gunicorn") == 200


@pytest.mark.ends_lab
def test_a_version_that_starts_slowly_takes_over_when_it_listens(site):
    (old,) = running(site.first, "node")
    slow = json.dumps(f"sh -c 'until test -e go; do sleep 0.2; done; exec {COMMANDS['node']}'")
    site.first.docker(f"service update --detach --update-order start-first --args {slow} node")
    eventually(
        lambda: "Waiting: the server accepts no connection" in site.first.docker("service ps --no-trunc node").out
    )
    assert [task["id"] for task in running(site.first, "node")] == [old["id"]] and status(site, "node") == 200
    for container in task_containers(site.second, "node"):
        site.second.engine("exec", container, "sh", "-c", ": > go", check=False)
    assert outcome(site, "node") == "completed"
    assert status(site, "node") == 200
