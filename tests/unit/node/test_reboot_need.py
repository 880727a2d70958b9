"""The signs that a host needs a reboot."""

import os
import time

import pytest

from swarm_agent.node.reboot_need import newer_kernel, reason


def write(root, path, text=""):
    (root / path).parent.mkdir(parents=True, exist_ok=True)
    (root / path).write_text(text)


def test_the_marker_counts_with_or_without_its_packages(tmp_path):
    assert reason(tmp_path) == ""
    write(tmp_path, "run/reboot-required")
    assert reason(tmp_path) == "installed updates require it"
    write(tmp_path, "run/reboot-required.pkgs", "libc6\ndbus\nlibc6\n")
    assert reason(tmp_path) == "updated: dbus and libc6"


@pytest.mark.parametrize(
    ("running", "other", "is_newer"),
    [
        ("6.8.0-99-generic", "6.8.0-100-generic", True),
        ("6.8.0-100-generic", "6.8.0-99-generic", False),
        ("6.1.0-37-amd64", "6.12.48+deb13-amd64", True),
        ("6.12.43+deb13-cloud-amd64", "6.12.48+deb13-amd64", False),
        ("5.14.0-427.el9.x86_64", "5.14.0-427.13.1.el9_4.x86_64", True),
        ("5.14.0-427.el9.x86_64", "0-rescue-9f3c1a", False),
    ],
)
def test_only_a_newer_kernel_of_the_same_flavour_counts(running, other, is_newer):
    assert newer_kernel(running, [running, other]) == (other if is_newer else "")


def test_a_container_does_not_boot_its_kernels(tmp_path):
    write(tmp_path, f"boot/vmlinuz-9{os.uname().release}")
    assert reason(tmp_path) == f"kernel 9{os.uname().release} is installed"
    write(tmp_path, "run/systemd/container", "docker")
    assert reason(tmp_path) == ""


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        ("echo glibc 1000; echo package kernel-rt is not installed; exit 1", ""),
        ("echo glibc 1000; echo systemd NOW", "updated: systemd"),
        ("echo broken >&2; exit 1", "unknown: rpm lists no package: broken"),
    ],
)
def test_rpm_tells_what_was_installed_since_the_boot(tmp_path, monkeypatch, script, expected):
    write(tmp_path, "etc/redhat-release")
    write(tmp_path, "rpm", f"#!/bin/sh\n{script.replace('NOW', str(int(time.time())))}\n")
    (tmp_path / "rpm").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert reason(tmp_path) == expected
