"""What preflight says about distributions that the lab lacks. apt and the shell are real, and dnf is a stand-in."""

from __future__ import annotations

import importlib
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils import packages, selinux, system_needs, system_survey
from ansible_collections.swarm.cluster.plugins.module_utils.system_needs import Wishes
from ansible_collections.swarm.cluster.plugins.module_utils.system_survey import Offers, System

from swarm_client.rules import router_vrrp
from tests.unit.collection.test_apt_locks import module

__all__ = ["module"]

KERNEL = "6.12.0-55.el10.x86_64"
ALL = Wishes({}, router=True, floating_address=True, restic=True)
PRESENT = {"dockerd": "", "haproxy": "2.8.14", "keepalived": "", "restic": "0.17.3"}
ROCKY = System("a", "rocky", "9.6", ("rocky", "rhel", "fedora"), KERNEL, "dnf", "3.9.21", {}, {}, ())
JAMMY = System("a", "ubuntu", "22.04", ("ubuntu", "debian"), "5.15.0-1-generic", "apt", "3.10.12", {}, {}, ())


def dnf(**offered: str) -> system_survey.Shell:
    """A host whose dnf has these packages."""
    lines = [
        f"offer {name.replace('_', '.')} {version} {name}-{version}-1.x86_64\n\n" for name, version in offered.items()
    ]
    return lambda script: (0, "".join(lines))


def shell_with(**variables: str) -> system_survey.Shell:
    def run(script: str) -> tuple[int, str]:
        done = subprocess.run(["/bin/sh", "-c", script], env=os.environ | variables, capture_output=True, text=True)
        return done.returncode, done.stdout

    return run


def never(script: str) -> tuple[int, str]:
    raise AssertionError(f"asked the package manager: {script}")


def test_a_new_rocky_9_hears_everything_at_once() -> None:
    shell = dnf(python3="3.9.21", python3_12="3.12.9", haproxy="2.4.22", keepalived="2.2.8")
    python = system_needs.python_finding(shell, ROCKY, "")
    assert (python["command"], python["interpreter"]) == ("dnf -y install python3.12", "/usr/bin/python3.12")
    (engine, router), [restic] = system_needs.examine(shell, ROCKY, ALL)
    assert engine["fix"].endswith("docker-ce.repo https://download.docker.com/linux/rhel/docker-ce.repo")
    assert "no HAProxy" in router["found"] and "2.4.22" in router["found"]
    assert restic.endswith("dnf install epel-release")


def test_what_the_distribution_offers_is_no_finding() -> None:
    shell = dnf(docker="25.0.8", haproxy="2.8.3", keepalived="2.2.7", restic="0.14.0")
    assert system_needs.examine(shell, ROCKY, ALL) == ([], [])
    [engine] = system_needs.examine(shell, ROCKY, ALL._replace(engine_packages={"rhel": ["own"]})).findings
    assert engine["found"].endswith("no package own")


def test_a_complete_host_does_not_ask_its_package_manager() -> None:
    assert system_needs.examine(never, ROCKY._replace(programs=PRESENT), ALL) == ([], [])


def test_repositories_that_do_not_answer_prove_nothing() -> None:
    assert system_needs.examine(lambda script: (1, "Error: Failed to download metadata"), ROCKY, ALL) == ([], [])
    python = system_needs.python_finding(lambda script: (1, "Error: no mirror"), ROCKY, "")
    assert "no mirror" in python["found"] and "command" not in python


def test_kernel_modules_are_a_finding_only_if_no_package_has_them() -> None:
    host = ROCKY._replace(programs=PRESENT, lacking_modules=("xt_addrtype",))
    offered = (0, f"offer kernel-modules-extra 6.12.0 kernel-modules-extra-{KERNEL}\n")
    assert system_needs.examine(lambda script: offered, host, ALL).findings == []
    [kernel] = system_needs.examine(dnf(), host, ALL).findings
    assert "lacks xt_addrtype" in kernel["found"] and "dnf install kernel-modules-extra && reboot" in kernel["fix"]
    assert system_needs.examine(never, host._replace(programs={**PRESENT, "extra-modules": ""}), ALL).findings


@pytest.mark.parametrize(
    ("installed", "offered", "fix"),
    [("2.4.22", "2.8.14", "dnf upgrade haproxy,"), ("2.4.22", "2.4.22", "install one"), ("2.10.1", "", None)],
)
def test_an_old_haproxy_is_not_replaced_unasked(installed: str, offered: str, fix: str | None) -> None:
    host = ROCKY._replace(programs={**PRESENT, "haproxy": installed})
    found = system_needs.findings(host, ALL, Offers({"haproxy": offered}))
    assert [entry["fix"].startswith(fix) for entry in found] == ([True] if fix else [])


@pytest.mark.parametrize("demanded", [True, False])
def test_missing_wireguard_stops_only_a_cluster_that_must_be_encrypted(demanded: bool) -> None:
    wishes, host = ALL._replace(wireguard_go=True, encryption=demanded), ROCKY._replace(programs=PRESENT)
    needs = system_needs.examine(dnf(), host, wishes)
    assert (len(needs.findings), len(needs.warnings)) == ((1, 0) if demanded else (0, 1))
    assert system_needs.examine(dnf(**{"wireguard-go": "0.0.2"}), host, wishes) == ([], [])


def test_ubuntu_22_04_is_refused_unless_it_has_a_newer_python() -> None:
    refusal = system_needs.python_finding(never, JAMMY, "")
    assert refusal["found"].startswith("Ubuntu 22.04") and refusal["wanted"] == "Ubuntu 24.04 or newer"
    accepted = JAMMY._replace(python="3.11.0", programs={"dockerd": "", "restic": "0.12.1"})
    findings, (system, restic) = system_needs.examine(never, accepted, Wishes({}, restic=True))
    assert not findings and "22.04" in system and "not supported" in system and "only 0.12.1" in restic


def test_an_interpreter_that_the_user_has_set_is_not_replaced() -> None:
    found = system_needs.python_finding(dnf(python3_12="3.12.9"), ROCKY, "/usr/bin/python3")
    assert "command" not in found and found["fix"].endswith("ansible_python_interpreter to /usr/bin/python3.12")
    has_both = ROCKY._replace(pythons={"/usr/bin/python3": "3.9.21", "/usr/bin/python3.11": "3.11.9"})
    assert system_needs.python_finding(never, has_both, "/usr/bin/python3")["fix"].endswith("to /usr/bin/python3.11")


def test_the_script_reads_versions_and_survives_a_missing_python(tmp_path: Path) -> None:
    for name, says in {"python3": "Python 3.9.21", "restic": "restic 0.12.1 compiled with go1.18.1"}.items():
        (tmp_path / name).write_text(f"#!/bin/sh\necho {says}\n")
        (tmp_path / name).chmod(0o755)
    shell = shell_with(PATH=f"{tmp_path}:/usr/bin:/bin")
    system = system_survey.survey(shell, "python3")
    assert (system.python, system.programs["restic"], system.hostname) == ("3.9.21", "0.12.1", os.uname().nodename)
    assert system_survey.survey(shell, "/no such/python").python == ""
    assert system_survey.survey(lambda script: (1, "sudo: a password is required")) is None


@pytest.mark.skipif(not shutil.which("apt-get"), reason="needs apt")
def test_empty_lists_of_apt_are_refreshed_before_a_package_counts_as_missing(module, tmp_path: Path) -> None:
    shell, host = shell_with(APT_CONFIG=str(module.config)), JAMMY._replace(release="24.04")
    assert system_needs.examine(shell, host, Wishes({"debian": ["engine-for-tests"]})).findings == []
    [engine] = system_needs.examine(shell, host, Wishes({"debian": ["engine.for.tests"]})).findings
    assert "no package engine.for.tests" in engine["found"]
    shutil.rmtree(tmp_path / "repository")
    assert "Failed to fetch" in system_survey.offers(shell, "apt", ["haproxy"], refresh=True).error


def test_dnf_lists_have_names_with_dots_and_wrapped_lines() -> None:
    listed = "containerd.io.src  1.7.1-3.el9  docker\ncontainerd.io.x86_64\n      1.7.27-3.1.el9   docker-ce-stable\n"
    assert packages.dnf_versions(listed, "containerd.io") == ["1.7.27-3.1.el9"]
    assert packages.dnf_versions(listed, "containerd") == []


def test_with_selinux_env_starts_every_command_of_a_unit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    unit = router_vrrp.render_files("192.0.2.10", "eth0", "")[router_vrrp.UNIT_FILE]
    monkeypatch.setattr(selinux, "STATE_FILE", str(tmp_path / "enforce"))
    assert selinux.fitted(unit) == unit
    (tmp_path / "enforce").write_text("1")
    commands = [line.split()[:2] for line in selinux.fitted(unit).splitlines() if line.startswith("Exec")]
    assert commands == [["ExecStart=/usr/bin/env", "/usr/sbin/keepalived"], ["ExecStopPost=-/usr/bin/env", "ip"]]


def test_a_host_with_an_agent_is_asked_for_no_further_modules(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "modules.dep").touch()
    (tmp_path / "modprobe").symlink_to("/bin/false")
    run = shell_with(PATH=f"{tmp_path}:/usr/bin:/bin")

    def shell(script: str) -> tuple[int, str]:
        return run(script.replace("/lib/modules/$kernel", str(tmp_path)))

    monkeypatch.setattr(system_survey, "MODULES", ("no_such_module",))
    monkeypatch.setattr(system_survey, "AGENT", str(tmp_path / "current"), raising=False)
    assert system_survey.survey(shell).lacking_modules == ("no_such_module",)
    (tmp_path / "current").mkdir()
    assert system_survey.survey(shell).lacking_modules == ()


@pytest.mark.parametrize("name", ["agent", "engine", "firewall", "netcheck", "reboot"])
def test_modules_find_the_programs_of_root_if_sudo_keeps_the_users_path(name: str, monkeypatch) -> None:
    program = importlib.import_module(f"ansible_collections.swarm.cluster.plugins.modules.swarm_{name}")
    monkeypatch.setenv("PATH", "/usr/bin")
    monkeypatch.setattr(program, "SwarmModule", lambda **options: sys.exit())
    with pytest.raises(SystemExit):
        program.main()
    assert "/usr/sbin" in os.get_exec_path()
