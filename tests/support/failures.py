"""Failures that leave a lab host alive. Each lasts while its block runs, and changes nothing outside that host."""

from contextlib import contextmanager
from pathlib import Path

STATE, DATA_ROOT = "/var/lib/swarm-agent", "/var/lib/docker"
AGENT = "$(systemctl show --property MainPID --value swarm-agent)"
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
            host.exec(f"{place} umount --lazy {folder}", check=not place)  # the agent may be restarting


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
def clock_ahead(host, seconds):
    """Restart the agent with a wrong wall clock in Python's module `time`. With libfaketime, `time.sleep` fails."""
    path = host.exec("echo /opt/swarm-agent/current/lib/python3*/site-packages").out + "/wrong_clock.pth"
    floats = f"time.time = lambda real=time.clock_gettime: real(0) + {seconds}"
    nanoseconds = f"time.time_ns = lambda real=time.clock_gettime_ns: real(0) + {seconds * 10**9}"
    host.exec(f"cat > {path}", stdin=f"import time; {floats}; {nanoseconds}\n")
    try:
        host.exec("systemctl restart swarm-agent", timeout=WAIT)
        yield
    finally:
        host.exec(f"rm {path} && systemctl restart swarm-agent", timeout=WAIT)


@contextmanager
def flushed_firewall(host):
    """Remove all rules and chains. The repair is the problem's remedy."""
    host.exec("for table in nat filter; do iptables -t $table -F; iptables -t $table -X; done", check=False)
    try:
        yield
    finally:
        host.exec("systemctl reset-failed docker; systemctl restart docker", timeout=WAIT)
