"""Lab hosts for tests: `lab` is a fixture, and hosts are objects that run commands and inject faults.

    from tests.support.new_hosts import lab             # in a conftest.py
    from tests.support.waiting import eventually        # in a test

    def test_tasks_move(lab):
        first = lab.host("host1")
        first.docker("service create --detach --name web --replicas 3 whoami")    # the real CLI, at the agent's socket
        first.engine("ps -a")                                                     # the same, at the plain engine's
        lab.host("host3").kill()
        eventually(lambda: "host3" not in first.docker("service ps web -f desired-state=running").out)

The unmodified docker CLI runs on this machine against the sockets in `.lab/`. A failing command raises an error with
all its output, unless `check=False`. Nothing here sleeps for a fixed time: `eventually` polls until a condition holds.
"""

from __future__ import annotations

import json
import os
import shlex
import subprocess
import sys
import urllib.request
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "collections"))

from ansible_collections.swarm.lab.plugins.module_utils import engine, hosts, links  # noqa: E402
from ansible_collections.swarm.lab.plugins.module_utils.command import LabError, environment  # noqa: E402
from ansible_collections.swarm.lab.plugins.module_utils.identity import machine_address  # noqa: E402
from ansible_collections.swarm.lab.plugins.module_utils.state import Home  # noqa: E402

from tests.support import registry, tiny  # noqa: E402

ON_HOSTS = ("PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root")
"""The environment of commands on hosts."""

WORKER = os.environ.get("PYTEST_XDIST_WORKER", "gw0")
# Tests never use the hosts of `make up`. Each process of `pytest -n` after the first has a lab of its own.
os.environ["LAB_NAME"] = (os.environ.get("LAB_NAME") or "test") + ("" if WORKER == "gw0" else WORKER)


@dataclass(frozen=True, slots=True)
class Result:
    """The result of a command. `out` and `err` are its output, without trailing newlines."""

    command: str
    code: int
    out: str
    err: str

    @property
    def lines(self) -> list[str]:
        return self.out.splitlines()

    @property
    def json(self) -> Any:
        return json.loads(self.out)

    def __str__(self) -> str:
        return f"$ {self.command}\n{self.out}\n{self.err}\n[code {self.code}]"


def run(
    command: Sequence[str],
    *,
    check: bool = True,
    stdin: str | None = None,
    timeout: float = 60,
    cwd: Path | None = None,
) -> Result:
    """Run a program on this machine."""
    done = subprocess.run(
        list(command),
        input=stdin,
        capture_output=True,
        text=True,
        errors="replace",
        timeout=timeout,
        env=environment(),
        cwd=cwd,
        check=False,
    )
    result = Result(shlex.join(command), done.returncode, done.stdout.rstrip("\n"), done.stderr.rstrip("\n"))
    assert not check or result.code == 0, str(result)
    return result


class Host:
    """One lab host."""

    def __init__(self, home: Home, name: str, address: str) -> None:
        self._home = home
        self.name = name
        self.address = address

    def __repr__(self) -> str:
        return f"<{self.name} {self.address}>"

    def socket(self, kind: str = "docker.sock") -> Path:
        """The current path of the agent's socket (`docker.sock`) or the plain engine's (`engine.sock`)."""
        return hosts.socket_target(self._home, self.name, kind)

    def docker(self, *arguments: str, **options: Any) -> Result:
        """Run the docker CLI on the agent's socket. A single string is split as in a shell; several are not split."""
        return self._cli("docker.sock", arguments, options)

    def engine(self, *arguments: str, **options: Any) -> Result:
        """Run the docker CLI on the host's plain engine."""
        return self._cli("engine.sock", arguments, options)

    def exec(self, *command: str, **options: Any) -> Result:
        """Run a command on the host. A single string runs in a shell; several are a program and its arguments."""
        argv = ["sh", "-c", command[0]] if len(command) == 1 else list(command)
        try:
            pid = self.socket().parts[2]  # the socket's path is below /proc/PID/root
        except LabError:  # the host is not running; let the engine report the error
            return run(hosts.command_in(self._home, self.name, argv), **options)
        # `docker exec` takes fifteen times as long, and tests run thousands of commands.
        return run(["nsenter", "--target", pid, "--all", "env", "--ignore-environment", *ON_HOSTS, *argv], **options)

    def http(self, port: int, path: str = "/", timeout: float = 3) -> Any:
        """The JSON response of the `whoami` behind a published port of this host. Uses a new connection."""
        with urllib.request.urlopen(f"http://{self.address}:{port}{path}", timeout=timeout) as response:
            return json.load(response)

    def kill(self) -> None:
        """Power off at once."""
        hosts.kill(self._home, self.name)

    def start(self) -> None:
        """Power on, with the disk as it was, and wait until systemd and sshd are ready."""
        hosts.start(self._home, self.name)

    def freeze(self) -> None:
        """Suspend all processes."""
        hosts.freeze(self._home, self.name)

    def thaw(self) -> None:
        """Resume all processes."""
        hosts.thaw(self._home, self.name)

    @property
    def state(self) -> str:
        """`running`, `paused` (frozen) or `exited` (powered off)."""
        return hosts.machine(self._home, self.name).state

    def _cli(self, kind: str, arguments: tuple[str, ...], options: dict[str, Any]) -> Result:
        words = shlex.split(arguments[0]) if len(arguments) == 1 else list(arguments)
        return run(["docker", "--host", f"unix://{self.socket(kind)}", *words], **options)


class Lab:
    """The lab of this checkout."""

    def __init__(self, root: Path = ROOT) -> None:
        self.home = Home(root)
        self.hosts = {name: Host(self.home, name, address) for name, address in self.home.load().hosts.items()}

    @classmethod
    def up(cls, count: int = 3) -> Lab:
        """Return a lab with at least `count` ready hosts and no cut links. Create or repair it if necessary."""
        lab = cls()
        if not lab._whole(count):
            wanted = max(count, len(lab.hosts))
            run([str(ROOT / "tests" / "lab" / "lab"), "up", "--hosts", str(wanted)], timeout=1800)
            lab = cls()
        lab.heal()
        return lab

    def shrink(self, count: int) -> None:
        """Remove all but the first `count` hosts."""
        if len(self.hosts) > count:
            run([str(ROOT / "tests" / "lab" / "lab"), "up", "--hosts", str(count)], timeout=1800)

    def host(self, name: str) -> Host:
        return self.hosts[name]

    def __iter__(self) -> Iterator[Host]:
        return iter(self.hosts.values())

    @property
    def machine_address(self) -> str:
        """This machine's address as the hosts see it."""
        return machine_address(self.home.load().network)

    def cut(self, host: str, other: str | None = None, *, one_way: bool = False) -> None:
        """Drop all frames between a host and another, or all others; with `one_way` only those that `host` sends."""
        if other:
            cut = links.between(host, other, one_way=one_way)
        else:
            cut = links.around(host, self.hosts, one_way=one_way)
        hosts.set_cuts(self.home, lambda state: state.cuts | cut)

    def heal(self) -> None:
        """Restore all links."""
        if self.home.load().cuts:
            hosts.set_cuts(self.home, lambda _: frozenset())

    def use_store(self, store: str, on: Sequence[str] = ()) -> None:
        """Give hosts (all when none is named) the `containerd` or `classic` image store. They lose their containers."""
        hosts.use_store(self.home, store, on)

    def images(self, *names: str, on: Sequence[str] = ()) -> None:
        """Load tiny images (all when none is named) on hosts (all when none is named) that lack them."""
        archives = tiny.build(self.home, self.home.load().image, names or tiny.RECIPES)
        tiny.load_all(self.home, on or self.hosts, archives)

    def registry(self, *names: str) -> str:
        """Start the registry, push these tiny images, and return the address that prefixes their names."""
        registry.start(self.home)
        for archive in tiny.build(self.home, self.home.load().image, names):
            registry.push(self.home, archive)
        return registry.ADDRESS

    def restore(self) -> None:
        """Undo injected faults: restore links, thaw frozen hosts and start stopped hosts."""
        self.heal()
        present = hosts.machines(self.home)
        for host in self:
            if present[host.name].state == "paused":
                host.thaw()
            elif present[host.name].state != "running":
                host.start()

    def _whole(self, count: int) -> bool:
        if len(self.hosts) < count or not engine.answers():
            return False
        present = hosts.machines(self.home)
        return all(name in present and present[name].state == "running" for name in self.hosts)
