"""Runs tests on Debian's kernel, which has features that this machine's may lack (IPVS, WireGuard, cgroup v2).

    python -m tests.support.on_kernel [pytest arguments]

The script boots one lab VM (roles/lab, driver qemu), copies this tree and the required packages to it, runs pytest and
removes the VM. The VM cannot download anything, so uv fetches the packages here, for Debian bookworm's Python 3.11.
The tests build their hosts from network namespaces and need no lab. An emulated processor is at least ten times
slower, so PATIENCE raises the timeouts. Nothing else differs.
"""

from __future__ import annotations

import json
import os
import shlex
import subprocess
import sys
import tarfile
import tempfile
from importlib import metadata
from pathlib import Path

from tests.support.network_bed import previous_release

ROOT = Path(__file__).resolve().parents[2]
FOLDER = ROOT / ".cache" / "kernel"  # `lab down` removes .lab
NEEDED = ("pytest", "pytest-asyncio", "pytest-timeout", "hypothesis", "scapy", "pyyaml")
TREE = ("agent", "client", "collections", "roles/agent", "tests", "pyproject.toml")
TESTS = (
    "kernel/host_wide.py",
    "kernel/build_slice.py",
    "kernel/small_host.py",
    "lab/test_network_other_programs.py",
    "lab/test_network_host_safety.py",
    "lab/test_network_mesh.py",
    "lab/test_network_repair.py",
    "lab/test_data_path_guard.py",
    "lab/test_wire.py",
    "lab/test_encrypted_network.py",
    "lab/test_encrypted_traffic.py",
    "lab/test_conntrack.py",
    "lab/test_network_ipv6.py",
)
PYTHON = "3.11"
PACKAGES = f"usr/local/lib/python{PYTHON}/dist-packages"  # on the default search path of Debian's Python
PATIENCE = 20
MINUTES = 180  # for all tests together


def playbook(*variables: str) -> None:
    settings = ["lab_driver=qemu", "lab_hosts=1", "lab_engine=20.10", "lab_memory=1024"]
    settings += [f"lab_directory={FOLDER}", f"lab_inventory={FOLDER}.yml", *variables]
    arguments = [word for setting in settings for word in ("-e", setting)]
    subprocess.run([f"{sys.prefix}/bin/ansible-playbook", "playbooks/lab.yml", *arguments], cwd=ROOT, check=True)


def ssh(command: str) -> list[str]:
    port = json.loads((FOLDER / "fleet.json").read_text())["port"] + 1
    options = ["-i", str(FOLDER / "id_ed25519"), "-o", f"UserKnownHostsFile={FOLDER / 'known_hosts'}"]
    options += ["-o", "BatchMode=yes", "-o", "ServerAliveInterval=30", "-p", str(port)]
    return ["ssh", *options, "root@127.0.0.1", command]


def fetch_packages(folder: str) -> None:
    """Install the agent's locked packages, and this environment's versions of the tests' own, for the VM's Python."""
    target = ["--target", folder, "--python-version", PYTHON, "--python-platform", "x86_64-manylinux_2_36"]
    wanted = ["--requirement", "agent/requirements.txt", *(f"{name}=={metadata.version(name)}" for name in NEEDED)]
    install = [sys.executable, "-m", "uv", "pip", "install", "--quiet", "--python", sys.executable, "--no-build"]
    subprocess.run([*install, *target, *wanted], cwd=ROOT, check=True)


def copy() -> None:
    """Put packages and tree into the virtual machine."""
    unpack = subprocess.Popen(ssh("tar -xz -C /"), stdin=subprocess.PIPE)
    with tarfile.open(fileobj=unpack.stdin, mode="w|gz") as archive, tempfile.TemporaryDirectory() as packages:
        fetch_packages(packages)
        for path in Path(packages).iterdir():
            archive.add(path, f"{PACKAGES}/{path.name}")
        listed = subprocess.run(
            ["git", "ls-files", "--cached", "--others", "--exclude-standard", *TREE],
            cwd=ROOT, capture_output=True, text=True, check=True,
        )  # fmt: skip
        for name in listed.stdout.splitlines():
            if (ROOT / name).exists():  # also a link to a folder
                archive.add(ROOT / name, f"root/tree/{name}")
        archive.add(previous_release(), f"root/tree/{previous_release().relative_to(ROOT)}")
    assert unpack.stdin is not None
    unpack.stdin.close()
    if unpack.wait():
        raise SystemExit("the tree did not get into the virtual machine")


def main(arguments: list[str]) -> int:
    named = any(argument.startswith("tests/") for argument in arguments)
    chosen = ["-v", *arguments, *([] if named else [f"tests/{name}" for name in TESTS])]
    try:
        playbook("lab_state=present")
        copy()
        subprocess.run(ssh("/root/tree/tests/support/long_slices.sh"), check=True)
        # The conftest is for tests with lab hosts and would need Ansible.
        options = "--noconftest -p tests.support.bed_fixture -p no:cacheprovider -o timeout=0"
        pytest = f"timeout {MINUTES * 60} python3 -m pytest {options}"
        settings = f"PYTHONPATH=/root/tree/agent:/root/tree/client PATIENCE={PATIENCE}"
        command = f"cd /root/tree && uname -r && {settings} {pytest} {shlex.join(chosen)}"
        return subprocess.run(ssh(command), check=False).returncode
    finally:
        for stream in (sys.stdin, sys.stdout, sys.stderr):
            os.set_blocking(stream.fileno(), True)  # an ssh that times out leaves them unfit for Ansible
        if not os.environ.get("KEEP"):
            playbook("lab_state=absent")


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
