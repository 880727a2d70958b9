"""Failures that leave a lab host alive. Each lasts while its block runs, and changes nothing outside that host."""

import shutil
from contextlib import contextmanager
from pathlib import Path

from tests.support import programs

STATE, DATA_ROOT = "/var/lib/swarm-agent", "/var/lib/docker"
AGENT = "$(systemctl show --property MainPID --value swarm-agent)"
CLOCK_FILE = "/run/systemd/system/swarm-agent.service.d/clock.conf"
WAIT = 300


@contextmanager
def hung(host, unit="docker"):
    """Suspend the main process of `docker` or `containerd`."""
    pid = host.exec("systemctl", "show", "--property=MainPID", "--value", unit).out
    assert int(pid) > 1, f"{unit} does not run on {host}"
    host.exec(f"kill -STOP {pid}")
    try:
        yield
    finally:
        host.exec(f"kill -CONT {pid}")


@contextmanager
def read_only(host, folder):
    """Cover a folder with a read-only mount of itself. The agent has its own mounts, also after a restart."""
    places = ("", f"nsenter --mount --target {AGENT}")
    for place in places:
        host.exec(f"{place} mount --bind --options ro {folder} {folder}")
    try:
        yield
    finally:
        for place in places:
            host.exec(f"{place} umount --lazy {folder}")


@contextmanager
def stalled(host, folder):
    """Let the agent hang when it opens a file in this folder."""
    script = Path(__file__).with_name("stall_folder.py").read_text()
    host.exec("cat > /run/stall_folder.py", stdin=script)
    host.exec(f"systemd-run --collect --unit stall python3 /run/stall_folder.py /proc/{AGENT}/root{folder}")
    try:
        yield
    finally:
        host.exec("systemctl stop stall")


@contextmanager
def clock_ahead(host, offset):
    """Restart the agent with a wrong wall clock, such as "+2d"."""
    shutil.copy(programs.libfaketime(), Path(*host.socket().parts[:4], "usr/local/lib/libfaketime.so"))
    settings = f"LD_PRELOAD=/usr/local/lib/libfaketime.so FAKETIME={offset} FAKETIME_DONT_FAKE_MONOTONIC=1"
    host.exec(f"install -D -m 644 /dev/stdin {CLOCK_FILE}", stdin=f"[Service]\nEnvironment={settings}\n")
    try:
        host.exec("systemctl daemon-reload && systemctl restart swarm-agent", timeout=WAIT)
        yield
    finally:
        host.exec(f"rm {CLOCK_FILE} && systemctl daemon-reload && systemctl restart swarm-agent", timeout=WAIT)


@contextmanager
def flushed_firewall(host):
    """Remove all rules and chains. The repair is the problem's remedy."""
    host.exec("for table in nat filter; do iptables -t $table -F; iptables -t $table -X; done", check=False)
    try:
        yield
    finally:
        host.exec("systemctl reset-failed docker; systemctl restart docker", timeout=WAIT)
