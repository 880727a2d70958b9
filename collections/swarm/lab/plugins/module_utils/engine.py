"""Finds, starts, stops and queries the machine's own container engine.

If systemd is PID 1, the engine runs as a systemd service. Otherwise the lab starts a plain dockerd in a new session, so
that it outlives the command that started it. Its pid file and log are in `.lab/`. A lab stops an engine only if a lab
started it and no container runs on it.

A killed run can leave a pid file whose process is gone, is a zombie, or is now another program. Then dockerd refuses to
start, or waits for a containerd that does not exist. So each start first checks process names and removes stale pid
files.

`.lab` may be deleted while its engine runs. So the lab finds an engine's owner from the engine's command line.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import time
from pathlib import Path

from .command import LabError, attempt, read_arguments, run, wait_until
from .state import Home

SOCKET = "/var/run/docker.sock"
_CONTAINERD_PID = Path("/var/run/docker/containerd/containerd.pid")
_START_SECONDS = 60
_FIREWALLS = ("iptables", "ip6tables")


def cli(*arguments: str) -> list[str]:
    """Return the command line for a docker call to the machine's engine.

    The address is explicit, so that a DOCKER_HOST that points to a lab host cannot redirect the call.
    """
    return ["docker", "--host", f"unix://{SOCKET}", *arguments]


def docker(*arguments: str, stdin: str | None = None, timeout: float = 120) -> str:
    """Run the docker CLI against the machine's engine and return what it printed."""
    try:
        return run(cli(*arguments), stdin=stdin, timeout=timeout)
    except LabError as error:
        if "Cannot connect to the Docker daemon" in str(error):
            raise LabError(f"cannot reach the Docker engine at {SOCKET}: run `tests/lab/lab up` to start it") from error
        raise


def docker_attempt(*arguments: str, timeout: float = 120) -> subprocess.CompletedProcess[str]:
    """Like `docker`, for calls that are allowed to fail."""
    return attempt(cli(*arguments), timeout=timeout)


def answers() -> bool:
    """Whether the machine's engine serves its socket."""
    try:
        return docker_attempt("version", "--format", "{{.Server.Version}}", timeout=10).returncode == 0
    except LabError:
        return False


def start(home: Home) -> bool:
    """Start the machine's engine unless it is running. Returns whether this call started it.

    If a plain dockerd fails to start, the error includes the end of its log.
    """
    if answers():
        return False
    if _engine_starts():
        # Installing the package may have started an engine that is not ready yet. A second engine would conflict with
        # it over the same files.
        wait_until(answers, "the local Docker engine to respond", _START_SECONDS)
        return False
    home.directory.mkdir(parents=True, exist_ok=True)
    _remember_forwarding(home)
    if _systemd_runs():
        run(["systemctl", "start", "docker"], timeout=_START_SECONDS)
        _unit_mark(home).touch()
    else:
        _start_plain(home)
    return True


def stop(home: Home) -> bool:
    """Stop the engine if it is idle and this lab or a deleted lab started it. Returns whether it was stopped."""
    if not owned(home) or (answers() and docker("ps", "--quiet").strip()):
        return False
    if _unit_mark(home).exists():
        run(["systemctl", "stop", "docker.service", "docker.socket"], timeout=_START_SECONDS)
        _unit_mark(home).unlink()
    elif (pid := _plain_engine(home)) is not None:
        os.kill(pid, signal.SIGTERM)
        wait_until(lambda: _program(pid) != "dockerd", "the local Docker engine to stop", _START_SECONDS)
    _restore_forwarding(home)
    return True


def owned(home: Home) -> bool:
    """Whether this lab, or a deleted lab, started the running engine."""
    return _unit_mark(home).exists() or _plain_engine(home) is not None


def _remember_forwarding(home: Home) -> None:
    """Record which of iptables and ip6tables have the FORWARD policy ACCEPT. A starting engine may set it to DROP."""
    accepting = [tool for tool in _FIREWALLS if attempt([tool, "-S", "FORWARD"]).stdout.startswith("-P FORWARD ACCEPT")]
    _forwarding(home).write_text("\n".join(accepting))


def _restore_forwarding(home: Home) -> None:
    """Reset the FORWARD policy to ACCEPT where it was ACCEPT before the engine started."""
    with contextlib.suppress(FileNotFoundError):
        for tool in _forwarding(home).read_text().split():
            run([tool, "-P", "FORWARD", "ACCEPT"])
        _forwarding(home).unlink()


def _start_plain(home: Home) -> None:
    pid_file, log = _pid_file(home), home.directory / "engine.log"
    for path, program in ((pid_file, "dockerd"), (_CONTAINERD_PID, "containerd")):
        if _stale(path, program):
            path.unlink(missing_ok=True)
    wanted = ("HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy")
    environment = {name: os.environ[name] for name in wanted if name in os.environ}
    environment["PATH"] = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
    with log.open("ab") as output:
        process = subprocess.Popen(
            ["dockerd", "--pidfile", str(pid_file)],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            env=environment,
            cwd="/",
            start_new_session=True,
        )
    deadline = time.monotonic() + _START_SECONDS
    while not answers():
        if process.poll() is not None or time.monotonic() > deadline:
            last = "\n".join(log.read_text(errors="replace").splitlines()[-8:])
            raise LabError(f"dockerd did not start on this machine. Last lines of {log}:\n{last}")
        time.sleep(0.2)


def _engine_starts() -> bool:
    """Whether a dockerd with the default data directory runs directly on this machine.

    This ignores engines in containers, which are visible here but have another PID namespace. It also ignores the
    engines of tests, which have their own data directory.
    """
    here = os.readlink("/proc/self/ns/pid")
    for entry in Path("/proc").glob("[0-9]*"):
        try:
            own_files = "--data-root" in read_arguments(int(entry.name))
            if _program(int(entry.name)) == "dockerd" and not own_files and os.readlink(entry / "ns" / "pid") == here:
                return True
        except OSError:
            continue  # the process exited during the scan
    return False


def _plain_engine(home: Home) -> int | None:
    """Return the pid of the dockerd that this lab started, or of one whose `.lab` was deleted."""
    own = _pid_file(home)
    for entry in Path("/proc").glob("[0-9]*"):
        if _program(int(entry.name)) == "dockerd":
            arguments = read_arguments(int(entry.name))
            named = Path(arguments[arguments.index("--pidfile") + 1]) if "--pidfile" in arguments[:-1] else None
            if named is not None and named.parts[-2:] == own.parts[-2:] and (named == own or not named.exists()):
                return int(entry.name)
    return None


def _stale(pid_file: Path, program: str) -> bool:
    """Whether a pid file is missing or does not refer to a running process of that program."""
    try:
        return _program(int(pid_file.read_text())) != program
    except (OSError, ValueError):
        return True


def _program(pid: int) -> str:
    command = read_arguments(pid)
    return Path(command[0]).name if command else ""


def _pid_file(home: Home) -> Path:
    return home.directory / "engine.pid"


def _unit_mark(home: Home) -> Path:
    return home.directory / "engine.unit"


def _forwarding(home: Home) -> Path:
    return home.directory / "engine.forwarding"


def _systemd_runs() -> bool:
    return Path("/run/systemd/system").is_dir()
