"""swarm_engine on a fake host. Scripts replace the package manager, systemd and the engine, and log their calls."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingUnixStreamServer
from threading import Thread
from typing import Any

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils.engine_changes import EngineChanges, hide_credentials
from ansible_collections.swarm.cluster.plugins.modules import swarm_engine

from .conftest import run_module

# Fake host programs. Each installed package is a file in packages/ that contains its version.
SCRIPTS = {
    "dpkg-query": """
case "$*" in
--search*) test -e packages/.owner && cat packages/.owner || exit 1 ;;
*) name=$(echo "$*" | sed 's/.* //'); test -e "packages/$name" || exit 1
   printf 'install ok installed|%s' "$(cat "packages/$name")" ;;
esac""",
    "apt-cache": """
case "$1" in
policy) echo "  Candidate: $(cat "offered/$2" 2> /dev/null || echo '(none)')" ;;
madison) test ! -e "offered/$2" || echo " $2 | $(cat "offered/$2") | mirror" ;;
esac""",
    "apt-get": """echo "apt-get $*" >> log""",
    "systemctl": """
if [ "$1" = show ]; then
    printf 'LoadState=loaded\\nActiveState=%s\\nUnitFileState=enabled\\n' "$(cat active)"; cat unit 2> /dev/null || true
else
    echo "$1 live-restore=$(cat live)" >> log
    test "$1" != reload || { sleep 0.3; grep -q '"live-restore": true' daemon.json && echo true > live
        grep -q '"live-restore": false' daemon.json && echo false > live; } &
fi""",
}
PROGRAMS = ("ip", "iptables", "modprobe", "apparmor_parser", "docker", "dockerd")


class Host:
    """A fake host whose files are in `folder`."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.info: dict[str, Any] = {}
        self.containers = [{"Id": "own"}]
        for name in ("bin", "packages", "offered"):
            (folder / name).mkdir()
        for name, text in SCRIPTS.items():
            self.program(name, f"cd {folder}\n{text}\n")
        self.write(active="active", live="false", log="")
        for name in PROGRAMS:
            self.program(name)

    def program(self, name: str, text: str = "") -> None:
        path = self.folder / "bin" / name
        path.write_text(f"#!/bin/sh\n{text}")
        path.chmod(0o755)

    def write(self, **files: str) -> None:
        for name, text in files.items():
            (self.folder / name).write_text(text)

    def engine(self, package: str, version: str) -> None:
        (self.folder / "packages" / package).write_text(version)
        (self.folder / "packages" / ".owner").write_text(f"{package}: /usr/bin/dockerd\n")

    def offer(self, **packages: str) -> None:
        for name, version in packages.items():
            (self.folder / "offered" / name.replace("_", "-").replace("docker-io", "docker.io")).write_text(version)

    def without(self, *programs: str) -> None:
        for name in programs:
            (self.folder / "bin" / name).unlink()

    @property
    def log(self) -> list[str]:
        return (self.folder / "log").read_text().splitlines()

    @property
    def installed(self) -> list[list[str]]:
        """The packages of each `apt-get install`."""
        lines = [line.split() for line in self.log if line.startswith("apt-get install")]
        return [[word for word in line[2:] if not word.startswith("-") and "::" not in word] for line in lines]

    def run(self, check: bool = False, **arguments: Any) -> dict[str, Any]:
        return run_module("swarm_engine", {"config": str(self.folder / "daemon.json"), **arguments}, check)


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Host]:
    host = Host(tmp_path)

    class Engine(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            state = {"LiveRestoreEnabled": "true" in (tmp_path / "live").read_text(), "Version": "26.1.5+dfsg1"}
            body = json.dumps(host.containers if "/containers/json" in self.path else state | host.info).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def address_string(self) -> str:
            return "client"

        def log_message(self, *_arguments: Any) -> None:
            pass

    monkeypatch.setattr(swarm_engine, "ENGINE_SOCKET", str(tmp_path / "engine.sock"))
    # AnsibleModule also searches this machine's sbin folders. It must find only the fake programs.
    monkeypatch.setattr(
        "ansible.module_utils.basic.AnsibleModule.get_bin_path",
        lambda _module, name, **_options: path if os.path.exists(path := str(tmp_path / "bin" / name)) else None,
    )
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=os.pathsep)
    monkeypatch.setattr(swarm_engine, "needed_commands", lambda: PROGRAMS[:4])
    with ThreadingUnixStreamServer(str(tmp_path / "engine.sock"), Engine) as server:
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield host
        server.shutdown()


def test_the_first_run_on_a_host_with_containers_restarts_nothing(host: Host) -> None:
    host.engine("docker.io", "26.1.5")
    told = host.run()
    assert told["options"] == {"live-restore": True} and host.log == ["reload live-restore=false"]
    assert host.run()["changed"] is False


def test_live_restore_is_in_effect_before_the_engine_restarts(host: Host) -> None:
    host.engine("docker.io", "26.1.5")
    host.run(options={"data-root": "/srv/docker"})
    assert host.log == ["reload live-restore=false", "restart live-restore=true"]


def test_an_engine_without_confirmed_live_restore_is_not_restarted(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    host.engine("docker.io", "26.1.5")
    host.program("systemctl", f"cd {host.folder}\n{SCRIPTS['systemctl'].replace('true > live', 'false > live')}")
    monkeypatch.setattr(swarm_engine, "RELOAD_SECONDS", 0)
    told = host.run(options={"data-root": "/srv/docker"})
    assert told["failed"] and "live-restore" in told["msg"] and "not restarted" in told["msg"]
    assert host.log == ["reload live-restore=false"]


@pytest.mark.parametrize("package", ["docker-ce", "docker.io"])
def test_installing_a_missing_dependency_does_not_replace_the_engine(host: Host, package: str) -> None:
    host.engine(package, "5:27.5.1-1~debian.12~bookworm")
    host.offer(docker_io="26.1.5", docker_ce="5:29.0.1-1~debian.12~bookworm")
    host.without("apparmor_parser")
    assert host.run()["actions"][0] == "installed apparmor"
    assert host.installed == [["apparmor"]] and "--no-remove" in " ".join(host.log)


def test_an_upgrade_uses_the_installed_engine_package(host: Host) -> None:
    host.engine("docker-ce", "5:27.5.1-1~debian.12~bookworm")
    newest = "5:29.0.1-1~debian.12~bookworm"
    host.offer(docker_io="29.0.1", docker_ce=newest, docker_ce_cli=newest)
    told = host.run(version="29")
    assert told["actions"][0] == f"replaced docker-ce 5:27.5.1-1~debian.12~bookworm by {newest}"
    assert host.installed == [[f"docker-ce={newest}", f"docker-ce-cli={newest}"]]


def test_an_old_engine_that_still_runs_after_an_upgrade_is_restarted(host: Host) -> None:
    host.engine("docker.io", "26.1.5+dfsg1-9")
    host.offer(docker_io="28.5.2+dfsg4-5")
    host.program("dockerd", "echo 'Docker version 28.5.2+dfsg4, build 1'")
    host.run(version="28.5")
    assert host.log[-1] == "restart live-restore=true"
    # Somebody else replaced the package.
    host.engine("docker.io", "28.5.2+dfsg4-5")
    host.write(log="")
    assert host.run(version="28.5")["actions"] == ["restarted docker.service"]
    assert host.log == ["reload live-restore=true", "restart live-restore=true"]
    host.write(log="")
    assert host.run()["changed"] is False and host.log == []


def test_a_bare_host_gets_the_engine_and_the_cli(host: Host) -> None:
    """Debian 13 has the docker command in a package of its own."""
    host.without("docker", "dockerd", "iptables")
    host.offer(docker_io="26.1.5+dfsg1-9", docker_cli="26.1.5+dfsg1-9")
    host.run()
    assert host.installed == [["docker.io=26.1.5+dfsg1-9", "docker-cli=26.1.5+dfsg1-9", "iptables"]]


def test_no_cli_package_is_installed_if_the_engine_package_has_the_cli(host: Host) -> None:
    host.without("docker", "dockerd")
    host.offer(docker_io="20.10.24+dfsg1-1")
    host.run()
    assert host.installed == [["docker.io=20.10.24+dfsg1-1"]]


def test_a_missing_cli_is_installed_in_the_engines_version(host: Host) -> None:
    host.engine("docker.io", "26.1.5+dfsg1-9")
    host.offer(docker_cli="26.1.5+dfsg1-9")
    host.without("docker")
    host.run()
    assert host.installed == [["docker-cli=26.1.5+dfsg1-9"]]


def test_check_mode_reports_actions_and_changes_nothing(host: Host) -> None:
    host.without("docker", "dockerd")
    host.offer(docker_io="26.1.5")
    assert host.run(check=True)["actions"][0] == "installed docker.io 26.1.5"
    assert host.log == [] and not (host.folder / "daemon.json").exists()


def test_an_unavailable_version_is_rejected_with_the_available_ones(host: Host) -> None:
    host.engine("docker.io", "26.1.5")
    host.offer(docker_io="28.5.2")
    told = host.run(version="27")
    assert told["failed"] and "find version 27 of docker.io" in told["msg"] and "versions: 28.5.2" in told["msg"]
    assert host.installed == []


@pytest.mark.parametrize(
    ("version", "restarts"), [("27.5.1", False), ("28.0.0", True), ("29.2.1", True), ("29.3.0", False)]
)
def test_an_engine_that_a_reload_damages_is_restarted(host: Host, version: str, restarts: bool) -> None:
    host.engine("docker.io", version)
    host.info = {"ServerVersion": version}
    assert ("restarted docker.service" in host.run(check=True)["actions"]) == restarts
    host.run()
    assert host.log == ["reload live-restore=false", *["restart live-restore=true"] * restarts]


@pytest.mark.parametrize(
    ("version", "is_damaged"), [("26.1.5+dfsg1", False), ("27.0.1", True), ("29.8.1", True), ("29.8.2", False)]
)
def test_an_engine_keeps_its_address_pools_also_in_an_uninstall(host: Host, version: str, is_damaged: bool) -> None:
    host.engine("docker.io", version)
    host.info = {"ServerVersion": version, "DefaultAddressPools": [{"Base": "172.28.0.0/16", "Size": 24}]}
    host.run()
    host.run(state="restored")
    assert [line.split()[0] for line in host.log] == ["reload", "restart" if is_damaged else "reload"]


CLASSIC = {"Driver": "overlay2", "DriverStatus": [["Backing Filesystem", "extfs"]]}
CONTAINERD = {"Driver": "overlayfs", "DriverStatus": [["driver-type", "io.containerd.snapshotter.v1"]]}
ON, OFF = ({"features": {"containerd-snapshotter": value}} for value in (True, False))


def describe_storage(host, store, version, file):
    host.engine("docker.io", version)
    host.info = {**store, "ServerVersion": version, "DockerRootDir": "/var/lib/docker"}
    host.write(live="true", **{"daemon.json": json.dumps({"live-restore": True, **file})})


@pytest.mark.parametrize(
    ("store", "version", "file", "arguments", "words"),
    [
        (CLASSIC, "29.7.2", {}, {"options": ON}, "from classic to containerd"),
        (CONTAINERD, "29.7.2", {}, {"options": OFF}, "from containerd to classic"),
        (CONTAINERD, "27.5.1", ON, {"options": {"features": None}}, "from containerd to classic"),
        (CONTAINERD, "29.7.2", {}, {"options": {"storage-driver": "overlay2"}}, "from overlayfs to overlay2"),
        (CONTAINERD, "29.7.2", {}, {"version": "26"}, "from containerd to classic"),
        (CLASSIC, "26.1.5", {}, {"options": {"data-root": "/srv/docker"}}, "from /var/lib/docker to /srv/docker"),
        (CLASSIC, "26.1.5", {}, {"options": {"userns-remap": "default"}}, "userns-remap"),
        (CLASSIC, "26.1.5", ON, {"options": {"mtu": 1400}}, "from classic to containerd"),  # the owner's edit
    ],
)
def test_the_storage_changes_only_without_running_containers(host, store, version, file, arguments, words):
    describe_storage(host, store, version, file)
    host.offer(docker_io="26.1.5")
    written = (host.folder / "daemon.json").read_text()
    for check in (True, False):
        told = host.run(check, **arguments)
        assert told["failed"] and words in told["msg"] and "own" in told["msg"]
    assert host.log == [] and (host.folder / "daemon.json").read_text() == written
    host.containers = [{"Id": "1", "Names": ["/swarm-volumes-holder-00"]}]
    assert "restarted docker.service" in host.run(True, **arguments)["actions"]


@pytest.mark.parametrize(
    ("store", "version", "file", "options"),
    [
        (CONTAINERD, "29.7.2", {}, ON),
        (CONTAINERD, "28.5.2", {}, {"mtu": 1400}),  # a flag of its unit chose the store
        (CLASSIC, "29.7.2", OFF, {"features": None}),
        (CLASSIC, "29.7.2", {}, {"storage-driver": "overlay2", "data-root": "/var/lib/docker/"}),
        (CLASSIC, "20.10.24", ON, {"mtu": 1400}),  # it ignores the feature
    ],
)
def test_options_that_keep_the_storage_are_applied_under_running_containers(host, store, version, file, options):
    describe_storage(host, store, version, file)
    told = host.run(True, options=options)
    assert told["changed"] and not told.get("failed") and "next start" not in str(told.get("warnings"))


@pytest.mark.parametrize(
    ("flags", "variables", "words"),
    [
        ("--data-root /srv/docker", "", "to /srv/docker"),
        ("$DOCKER_OPTS", '#DOCKER_OPTS=-s vfs\nDOCKER_OPTS="--dns 10.0.0.2 --data-root=/srv/docker"', "to /srv/docker"),
        ("$STORE", "", "from classic to containerd"),
        ("--data-root=/var/lib/docker $DOCKER_OPTS", "DOCKER_OPTS=--debug", ""),
    ],
)
def test_no_restart_applies_a_flag_of_the_unit_that_changes_the_storage(host, flags, variables, words):
    describe_storage(host, CLASSIC, "29.7.2", {})
    unit = (
        f"ExecStart={{ path=/usr/sbin/dockerd ; argv[]=/usr/sbin/dockerd -H fd:// {flags} ; ignore_errors=no }}",
        "Environment=STORE=--feature=containerd-snapshotter=true",
        f"EnvironmentFiles={host.folder}/variables (ignore_errors=yes)",
    )
    host.write(unit="\n".join(unit), variables=variables)
    told = host.run(True, options={"mtu": 1400})
    assert bool(told.get("failed")) == bool(words) and words in told.get("msg", "")


def test_an_owners_edit_of_the_storage_is_named_and_not_applied(host):
    describe_storage(host, CLASSIC, "29.7.2", ON)
    told = host.run()
    assert host.log == [] and "from classic to containerd" in str(told["warnings"])


def test_the_backend_nftables_leaves_forwarding_to_the_agent_until_it_is_undone(host):
    nftables = {"firewall-backend": "nftables"}
    assert host.run(options=nftables)["options"]["ip-forward"] is False
    for is_exact in (False, True):
        told = host.run(options=nftables, exact=is_exact)
        assert not told["changed"] and not told.get("warnings")
    assert host.run(exact=True)["options"] == {"live-restore": True}
    assert host.run(options=nftables | {"ip-forward": True})["options"]["ip-forward"] is True


def test_such_an_engine_is_not_restarted_if_that_would_stop_containers(host: Host) -> None:
    host.engine("docker.io", "29.1.3")
    host.info = {"ServerVersion": "29.1.3"}
    told = host.run(options={"live-restore": False})
    assert host.log == ["reload live-restore=false"] and "host-gateway" in str(told["warnings"])


@pytest.mark.parametrize("state", ["active", "locked", "pending"])
def test_an_engine_in_swarm_mode_gets_its_programs_but_no_option_or_restart(host: Host, state: str) -> None:
    host.engine("docker.io", "28.5.2")
    host.program("dockerd", "echo 'Docker version 28.5.2, build 1'")  # newer than the running one
    host.info = {"ServerVersion": "28.5.1", "Swarm": {"LocalNodeState": state}}
    host.without("apparmor_parser")
    assert host.run(options={"mtu": 1400})["actions"] == ["installed apparmor"]
    assert host.run(version="28.5")["failed"]
    assert all(line.startswith("apt-get") for line in host.log) and not (host.folder / "daemon.json").exists()


def test_a_stopped_engine_with_a_swarms_state_does_not_get_live_restore(host: Host) -> None:
    host.engine("docker.io", "26.1.5")
    (host.folder / "swarm").mkdir()
    options = {"data-root": str(host.folder)}
    host.write(**{"active": "inactive", "swarm/docker-state.json": "{}", "daemon.json": json.dumps(options)})
    assert host.run()["options"] == options


def test_restoring_gives_the_owners_file_back_and_restarts_nothing(host: Host) -> None:
    host.engine("docker.io", "26.1.5")
    config, own = host.folder / "daemon.json", '{ "mtu": 1400,   "debug": true }'
    config.write_text(own)
    config.chmod(0o600)
    host.run(options={"mtu": 1300, "debug": None})
    host.run(options={"mtu": 1200})
    host.write(log="")
    planned = host.run(check=True, state="restored")
    assert host.log == [] and config.read_text() != own
    assert host.run(state="restored")["actions"] == planned["actions"]
    assert (config.read_text(), config.stat().st_mode & 0o777) == (own, 0o600)
    assert host.log == ["reload live-restore=true"] and (host.folder / "live").read_text() == "false\n"
    assert not host.run(state="restored")["changed"]


def test_restoring_keeps_later_edits_and_the_place_of_the_data(host: Host) -> None:
    host.engine("docker.io", "26.1.5")
    options = host.run(options={"mtu": 1300, "data-root": "/srv/docker", "log-driver": "syslog"})["options"]
    edits = {"mtu": 9000, "log-opts": {"syslog-facility": "daemon"}}
    host.write(**{"daemon.json": json.dumps(options | edits)})
    assert host.run(state="restored")["options"] == {"data-root": "/srv/docker", "log-driver": "syslog", **edits}


def test_live_restore_without_a_record_goes_only_by_order(host: Host) -> None:
    host.engine("docker.io", "26.1.5")
    host.write(**{"daemon.json": '{"live-restore": true}', "live": "true"})
    host.run(options={"debug": True})
    told = host.run(state="restored")
    assert told["options"] == {"live-restore": True} and "swarm_engine_daemon_options" in str(told["warnings"])
    host.run(state="restored", options={"live-restore": False})
    assert json.loads((host.folder / "daemon.json").read_text()) == {}


@pytest.mark.parametrize(("entries", "reloads"), [(None, True), (["gate:host-gateway"], False)])
def test_restoring_spares_a_host_gateway_that_is_in_use(host: Host, entries: list[str] | None, reloads: bool) -> None:
    host.engine("docker.io", "28.5.2")
    host.info = {"ServerVersion": "28.5.2", "HostConfig": {"ExtraHosts": entries}}
    host.run()
    host.write(log="")
    assert "systemctl restart" in str(host.run(state="restored")["warnings"])
    assert host.log == ["reload live-restore=true"] * reloads and not list(host.folder.glob("daemon.json*"))


def test_exact_undoes_only_the_modules_own_options(host: Host) -> None:
    host.engine("docker.io", "26.1.5")
    host.write(**{"daemon.json": '{"debug": true, "shutdown-timeout": 5}'})
    first = {"shutdown-timeout": 9, "insecure-registries": ["a:1"], "data-root": "/srv/docker", "mtu": 1300}
    host.write(**{"daemon.json": json.dumps(host.run(options=first)["options"] | {"mtu": 9000})})
    told = host.run()
    assert not told["changed"] and "data-root, insecure-registries, shutdown-timeout." in str(told["warnings"])
    told = host.run(exact=True)
    kept = {"debug": True, "shutdown-timeout": 5, "data-root": "/srv/docker", "mtu": 9000, "live-restore": True}
    assert told["options"] == kept and "restarted docker.service" in told["actions"]
    assert not host.run(exact=True)["changed"]


def test_other_users_cannot_read_a_proxys_password(host: Host) -> None:
    host.engine("docker.io", "26.1.5")
    options = {"proxies": {"http-proxy": "http://me:MARKER@proxy:3128"}}
    for _run in range(2):
        assert host.run(options=options)["changed"]
        assert not any(path.stat().st_mode & 0o007 for path in host.folder.glob("daemon.json*"))
        (host.folder / "daemon.json").chmod(0o644)  # as an earlier release has left it


@pytest.mark.parametrize("step", ["EngineChanges.write", "reload_options", "keep_containers_stopped"])
def test_after_failed_runs_the_change_and_the_way_back_work(
    host: Host, monkeypatch: pytest.MonkeyPatch, step: str
) -> None:
    def fail(*_arguments: Any) -> None:
        raise InterruptedError

    def fail_twice(name: str, **arguments: Any) -> None:
        with monkeypatch.context() as patch:
            patch.setattr(f"{swarm_engine.__name__}.{name}", fail)
            for _run in range(2):
                with pytest.raises(InterruptedError):
                    host.run(**arguments)

    host.engine("docker.io", "26.1.5")
    host.write(**{"daemon.json": '{"mtu": 1400}'})
    host.run(options={"mtu": 1300})
    fail_twice(step, options={"mtu": 1200})
    assert "restarted docker.service" in host.run(options={"mtu": 1200})["actions"]
    assert not host.run(options={"mtu": 1200})["changed"]
    fail_twice("EngineChanges.finish_undo", state="restored")
    assert host.run(state="restored")["options"] == {"mtu": 1400}


def test_the_returned_options_have_no_credentials():
    options = {"proxies": {"http-proxy": "http://a:b@c"}, "log-opts": {"splunk-token": "d", "max-file": "5"}}
    assert hide_credentials(options) == {
        "proxies": {"http-proxy": "http://(hidden)@c"},
        "log-opts": {"splunk-token": "(hidden)", "max-file": "5"},
    }


def test_only_the_owners_entries_count_as_displaced(tmp_path):
    record = EngineChanges(str(tmp_path / "daemon.json"))
    own = {"log-opts": {"max-size": "7m"}, "dns": ["a"]}
    wanted = {"log-opts": {"max-file": "5"}, "dns": ["a", "b"]}
    assert record.find_displaced(own, wanted) == ["log-opts"]
    record.apply(own, wanted)
    assert record.find_displaced(wanted, {"dns": ["a"]}) == []
