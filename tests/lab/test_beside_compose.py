"""Small projects run under the real `docker compose up` and under `swarm deploy`. Their containers must see the same.

Compose uses the plain engine of one lab host, which gets a copy of the project at the same path.
"""

import shutil
import subprocess

import pytest

from tests.support import deploying, programs, stand_ins
from tests.support.labkit import ROOT
from tests.support.reader import sections
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

IDLE = "x-idle: &idle {image: alpine, command: sleep 1d, restart: always, environment: [V]}\n"


class Pair(deploying.Project):
    def compose(self, *arguments, **variables):
        program = programs.from_conda_forge("docker-compose", "docker-compose=5.5.1")
        variables |= {"DOCKER_HOST": f"unix://{self.manager.socket('engine.sock')}"}
        command = [program, "--project-name", "peer", *arguments]
        streams = {"stdin": subprocess.DEVNULL, "capture_output": True, "text": True}
        done = subprocess.run(command, cwd=self.folder, env=self.variables | variables, **streams)
        assert done.returncode == 0, done.stderr
        return done.stdout.rstrip("\n")

    def up(self, **variables):
        """Run both. Compose does not wait, because it would give up on a container that is unhealthy for a while."""
        there = f"/proc/{self.manager.socket().parts[2]}/root{self.folder}"
        self.manager.exec("mkdir", "-p", str(self.folder))
        subprocess.run(["cp", "--archive", f"{self.folder}/.", there], check=True)
        self.compose("up", "--detach", **variables)
        return self.deploy(**variables)

    def same(self, service, script):
        """What the script prints in Compose's container. It must print that in every task too."""
        theirs = eventually(lambda: [self.compose("exec", "-T", service, "sh", "-ec", script)])
        assert set(self.inside(service, f"set -e; {script}")) == set(theirs)
        return theirs[0]


@pytest.fixture(scope="module")
def manager(lab):
    return deploying.project_cluster(lab)


@pytest.fixture
def pair(lab, manager, tmp_path, request):
    yield (pair := Pair(manager, tmp_path / request.node.name.removeprefix("test_")))
    pair.compose("down", "--volumes", "--timeout=0")
    manager.docker("stack", "rm", pair.folder.name, check=False)
    for host in lab:
        host.exec("rm", "-rf", str(tmp_path), "/srv/pair")


def test_folders(pair):
    text = """services:
      app:
        <<: *idle
        image: redis:3.0.6  # it has files in /usr
        stop_signal: KILL
        volumes: ['./data:/data', './conf:/etc/app', './new:/usr']
      thumbnails: {<<: *idle, volumes: ['./data/uploads:/in']}
      web: {<<: *idle, volumes: ['./site:/www'], scale: 3, labels: {swarm.volumes.content: /www}}
      whole: {<<: *idle, volumes: ['.:/app']}
    """
    pair.write("compose.yaml", IDLE + text)
    pair.write("conf/app.conf", "blue").chmod(0o640)
    pair.write("site/old", "gone soon")
    pair.write("site/sub dir/ä.sh", "true").chmod(0o755)
    (pair.folder / "site" / "empty").mkdir(0o700)
    (pair.folder / "site" / "link").symlink_to("old")
    tree = "find /www | sort | while read -r f; do stat -c '%N %F %a' \"$f\"; done"
    assert "what web writes there is deleted with the task" in pair.up(V="1")
    assert "directory 700" in pair.same("web", tree)
    assert pair.same("app", "echo cat > /data/uploads/new; stat -c '%a %u' /data /etc/app/*; ls /usr") == "755 0\n640 0"
    assert pair.same("thumbnails", "cat /in/*") == pair.same("whole", "cat /app/data/uploads/new") == "cat"
    assert "no changes" in pair.deploy(V="1")

    pair.write("conf/app.conf", "green")
    (pair.folder / "site" / "old").unlink()
    pair.manager.exec("rm", str(pair.folder / "site" / "old"))
    pair.up(V="1")
    assert "/www/old" not in pair.same("web", tree)
    assert pair.same("app", "cat /data/uploads/new /etc/app/app.conf") == "cat\ngreen"


def test_names(pair):
    text = """services:
      one: &server
        <<: *idle
        image: whoami
        stop_signal: KILL
        command: sh -c 'echo $$ME > /tmp/index.html; exec python3 -m http.server -d /tmp --bind $$ME 80'
        healthcheck: {test: 'wget -qO- http://$$ME/', interval: 1s, retries: 30}
        environment: [ME=one]
      two: {<<: *server, environment: [ME=second], container_name: second}
      shop: {<<: *idle, links: ['${DB:-one}:db']}
      blog: {<<: *idle, links: ['two:db']}
    """
    pair.write("compose.yaml", IDLE + text)
    ask = "for n in 1 2 3 4 5 6; do wget -qO- db; done > /tmp/seen; sort -u /tmp/seen"
    pair.up()
    assert (pair.same("shop", ask), pair.same("blog", ask)) == ("one", "second")
    pair.up(DB="two")
    assert pair.same("shop", ask) == "second"


def test_order(pair):
    """`db` is unhealthy until `setup`, which depends on it, has reached it."""
    text = """services:
      setup:
        <<: *idle
        command: sh -c 'sleep 4; until wget -qO- db; do sleep 1; done; sleep 1d'
        depends_on: [db]
      db:
        <<: *idle
        command: sh -c 'echo $$V > /tmp/index.html; exec httpd -fv -h /tmp 2> /visits'
        healthcheck: {test: test -s /visits, interval: 1s, retries: 1}
        volumes: [/kept]
    """
    pair.write("compose.yaml", IDLE + text)
    for version in "12":
        pair.up(V=version)
        assert pair.same("db", "test -s /visits; touch /kept/$V; cat /tmp/index.html") == version
    assert pair.same("db", "ls /kept") == "1\n2"


def test_machine(pair):
    text = """services:
      web: {<<: *idle, volumes: ['/srv/pair/${COMPOSE_PROJECT_NAME}:/up']}
      server: {<<: *idle, restart: on-failure, command: "sh -c 'until rm /stop; do sleep 1; done'"}
      worker: {<<: *idle, %s}
    """
    pair.write("compose.yaml", IDLE + text % "deploy: {placement: {constraints: [node.hostname!=host1]}}")
    pair.up()
    pair.same("web", "echo shared > /up/file")
    pair.same("server", "(sleep 2; touch /stop) > /dev/null 2>&1 &")
    eventually(lambda: not pair.running("server") and not pair.compose("ps", "--quiet", "server"))

    pair.write("compose.yaml", IDLE + text % "volumes: ['/srv/pair/${COMPOSE_PROJECT_NAME}:/up']")
    assert "~ service machine_server (start again)" in pair.up()
    assert (pair.same("worker", "cat /up/file"), pair.same("server", "echo up")) == ("shared", "up")


def test_shop(pair, lab, tmp_path):
    """The commands of the page on moving from a Compose server. The manager's plain engine is the old server."""
    text = "services: {app: {<<: *idle, volumes: ['data:/data', './uploads:/uploads']}}\nvolumes: {data: }"
    pair.write("compose.yaml", IDLE + text)
    pair.compose("up", "--detach")
    look = "stat -c '%u %a' /data /data/a; cat /data/a /uploads/b"
    fill = "echo row > /data/a; echo photo > /uploads/b; chown -R 70 /data; chmod 700 /data"
    before = pair.compose("exec", "-T", "app", "sh", "-ec", f"{fill}; {look}")
    listing, *moving = (it.command for it in sections(ROOT / "docs/how-to/from-compose.md")["Move to other servers"])
    mounts = pair.manager.exec(listing.replace("$(docker compose ps -aq)", pair.compose("ps", "-aq"))).lines
    folders = dict(line.split()[1:] for line in mounts)
    pair.compose("stop", "--timeout=0")
    script = "\n".join(moving).replace("@old", f"@{pair.manager.address}")
    script = script.replace("/var/lib/docker/volumes/shop_data/_data", folders["/data"])
    user = deploying.RemoteProject(pair.manager, pair.folder, deploying.laptop(lab, tmp_path, pair.manager))
    user.type(script.replace("/srv/shop/uploads", folders["/uploads"]))
    assert pair.inside("app", look) == [before]


def test_example(pair, lab):
    """examples/notes is an ordinary Compose project."""
    shutil.copytree(ROOT / "examples" / "notes", pair.folder)
    pair.write(".env", "DB_PASSWORD=secret\n")
    stand_ins.load(lab.home, pair.manager.name)
    pair.compose("up", "--detach")  # the smoke test starts once web is healthy; --wait fails at its exit
    address = pair.compose("port", "web", "8000")
    assert pair.manager.exec(f"curl -sS -d 'buy milk' {address}; curl -sS {address}").out == "saved\nNotes\n- buy milk"
