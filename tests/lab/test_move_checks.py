"""What the move sees of real Compose's containers, and how long it keeps Compose from outdated data."""

import json
import shutil

import pytest

from tests.support import deploying, used_host
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab(count=2), pytest.mark.timeout(900)]

IMAGE = "127.0.0.1:1/tiny:1"  # no registry is asked
MAKE_IMAGE = f"""
docker run --name base alpine sh -c 'mkdir -p /usr/share /work; echo UTC > /usr/share/zone
  ln -s /usr/share/zone /etc/localtime; ln -s ../usr/share/zone /etc/relative'
docker commit -c 'ENTRYPOINT ["env"]' -c 'CMD ["sleep", "1d"]' -c 'WORKDIR /work' -c 'STOPSIGNAL SIGKILL' \
  -c 'HEALTHCHECK --interval=2s CMD true' base {IMAGE} && docker rm base
"""
EVERYTHING = """
x-base: &base {image: "127.0.0.1:1/tiny:1", restart: always}
services:
  plain: {<<: *base, secrets: [password], configs: [inline]}
  all.keys:
    <<: *base
    container_name: all-keys
    entrypoint: [sh, -c]
    command: ["sleep 1d # {{a}}"]
    user: "70:71"
    group_add: ["72", 73]
    working_dir: /tmp/
    hostname: mail.example.test
    extra_hosts: ["one:192.0.2.1", "two=[2001:db8::1]", "host.docker.internal:host-gateway"]
    cap_add: [net_admin, CAP_CHOWN]
    cap_drop: [ALL]
    devices: [/dev/null:/dev/nothing:r, /dev/zero]
    security_opt: ["no-new-privileges:true", seccomp=unconfined, "apparmor:unconfined", "label:type:x"]
    sysctls: {net.ipv4.tcp_syncookies: 0}
    ulimits: {nproc: 500, nofile: {soft: 100, hard: 200}}
    dns: [192.0.2.53]
    dns_search: example.test
    dns_opt: [use-vc]
    read_only: true
    init: true
    tty: true
    stdin_open: true
    oom_score_adj: 900
    stop_signal: SIGINT
    stop_grace_period: 1500ms
    shm_size: 100m
    mem_limit: 64m
    cpus: 0.3
    pids_limit: 50
    tmpfs: ["/run:size=1m,exec"]
    volumes: [{type: tmpfs, target: /scratch/}]
    healthcheck: {test: "true", timeout: 9s, retries: 4, start_period: 3s, start_interval: 1s}
    runtime: runc
    ipc: shareable
    networks: {default: {aliases: [other]}, back: {aliases: [third]}}
  of-the-host: {<<: *base, network_mode: host, pid: host, ipc: host, healthcheck: {disable: true}}
  privileged: {<<: *base, privileged: true, network_mode: none, cpu_quota: 20000, pids_limit: -1, init: false}
  bridged: {<<: *base, network_mode: bridge, entrypoint: [], command: sleep 2d, security_opt: [seccomp=profile.json]}
  many:
    <<: *base
    entrypoint: sleep 3d
    links: ["plain:linked"]
    secrets: [password]
    healthcheck: {interval: 7s}
    deploy: {replicas: 2, resources: {limits: {cpus: "0.1", memory: 32M, pids: 20}}}
  localtime: {<<: *base, volumes: ["/etc/localtime:/etc/localtime:ro", "./conf:/conf:ro", "./motd:/motd:ro"]}
  nested: {<<: *base, volumes: ["./conf:/conf:ro", "./motd:/conf/a:ro"]}
  relative: {<<: *base, volumes: ["./motd:/etc/relative:ro"]}
networks: {back: }
secrets: {password: {environment: PASSWORD}}
configs: {inline: {content: "of ${PASSWORD}"}}
"""
KEYS = """aliases cap_add cap_drop command cpus devices dns dns_opt dns_search entrypoint extra_hosts group_add
healthcheck hostname init mem_limit oom_score_adj pids_limit read_only security_opt shm_size stdin_open
stop_grace_period stop_signal sysctls tmpfs tty ulimits user working_dir"""
DATA = """
x-base: &base {image: "127.0.0.1:1/tiny:1", restart: always}
services:
  mail: {<<: *base, container_name: mail, volumes: ["./mails:/mails"], stop_signal: SIGTERM, stop_grace_period: 1s}
  git: {<<: *base, container_name: git, volumes: ["repos:/repos"], environment: {TRUSTED: 172.16.0.0/12}}
  import: {<<: *base, restart: "no", command: "sh -c 'echo once >> /repos/rows'", volumes: ["repos:/repos"]}
volumes: {repos: }
"""


class Server(deploying.RemoteProject):
    def compose(self, words, **options):
        return self.manager.exec(f"cd /root/{self.folder.name} && docker compose {words}", timeout=300, **options)

    def run_under_compose(self, root, text):
        self.write("compose.yaml", text)
        shutil.copytree(self.folder, root / "root" / self.folder.name, symlinks=True, dirs_exist_ok=True)
        self.compose("up -d")

    def list_stops(self):
        report = json.JSONDecoder().raw_decode(self.type("swarm deploy --dry-run --json", code=1))[0]
        stops = (it for it in report["Findings"] if it["Severity"] in ("consent", "error"))
        return {f"{it['Kind']}:{it['Subject']}" for it in stops} - {f"move:{self.folder.name}"}

    def list_reserved(self):
        return sorted(self.manager.engine("ps -a --filter label=swarm.volumes.reserved --format {{.Names}}").lines)


@pytest.fixture(scope="module")
def manager(lab):
    first = deploying.project_cluster(lab)
    first.exec(MAKE_IMAGE)
    return first


@pytest.fixture
def root(lab, manager):
    return used_host.install_compose(lab.home, manager.name)


@pytest.fixture
def open_project(lab, manager, tmp_path):
    return lambda name: Server(manager, tmp_path / name, deploying.laptop(lab, tmp_path, manager))


def test_the_projects_own_file_gives_no_finding_and_another_one_names_each_setting(open_project, root):
    server = open_project("keys")
    for name in ("motd", "conf/a", "conf/b"):
        server.write(name, name)
    (server.folder / "conf/link").symlink_to("b")
    server.write("profile.json", '{"defaultAction": "SCMP_ACT_ALLOW"}')
    server.write(".env", "PASSWORD=the-server")
    server.run_under_compose(root, EVERYTHING)
    assert server.list_stops() == set()

    services = ("all.keys", "of-the-host", "privileged", "many")
    bare = {name: {"image": IMAGE, "restart": "always"} for name in services}
    server.write("compose.override.yaml", "services:\n" + "".join(f"  {it}: !override {bare[it]}\n" for it in bare))
    server.write("motd", "other")
    server.write(".env", "PASSWORD=the-laptop")
    server.compose("stop plain")
    assert server.list_stops() == {
        *(f"move-setting:all-keys.{key}" for key in KEYS.split()),
        *(f"move-setting:of-the-host.{key}" for key in ("network_mode", "pid", "ipc", "healthcheck")),
        *(f"move-setting:privileged.{key}" for key in ("network_mode", "privileged", "cpus")),
        *(f"move-setting:many.{key}" for key in ("entrypoint", "command", "healthcheck", "replicas")),
        *(f"move-setting:many.{key}" for key in ("cpus", "mem_limit", "pids_limit", "secrets")),
        "move-setting:plain.state",
        *(f"move-file:plain:{it}" for it in ("/run/secrets/password", "/inline")),
        *(f"move-file:{it}" for it in ("localtime:/motd", "nested:/conf/a", "relative:/etc/relative")),
    }
    server.compose("down")


def test_compose_cannot_start_on_outdated_data_until_the_volumes_are_released(open_project, root, manager):
    server = open_project("post")
    server.run_under_compose(root, DATA)
    server.compose("wait import", check=False)
    deleted = server.write("mails/deleted", "old")
    assert server.list_stops() == {"move-setting:import.state", "move-file:mail:/mails", "subnet:git.TRUSTED"}
    deleted.unlink()
    server.write("compose.override.yaml", "services: {import: {scale: 0}}")
    assert "mail was killed" in server.type("swarm deploy --allow move:post --allow subnet:git.TRUSTED 2>&1")
    assert server.inside("git", "cat /repos/rows") == ["once"]
    eventually(lambda: {"git", "mail"} <= set(server.list_reserved()))
    told = server.type("swarm down --yes")
    assert "Compose cannot start mail on host1" in told and "post.mails" in told
    assert server.list_reserved() == ["mail"]

    server.type("swarm volume move post_repos host2")
    eventually(lambda: "git" in server.list_reserved())
    manager.exec("systemctl stop swarm-agent && docker stop git mail && docker container prune --force")
    manager.kill()
    manager.start()
    eventually(lambda: {"git", "mail"} <= set(server.list_reserved()), timeout=180)
    manager.engine("container prune --force")
    for service in ("git", "mail"):
        assert "already in use" in server.compose(f"up -d {service} 2>&1", check=False).out

    server.type("swarm volume move post_repos host1 && swarm volume release post.mails")
    eventually(lambda: not server.list_reserved())
    server.compose("up -d")
