"""Runs programs and reports their failures clearly."""

from __future__ import annotations

import contextlib
import fcntl
import os
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path


class LabError(Exception):
    """An error that the user can act on. The message says what was tried, what happened and what to do."""


def environment(**extra: str) -> dict[str, str]:
    """Return this process's environment plus `extra`. Drops DOCKER_* variables, which could redirect the CLI."""
    return {name: value for name, value in os.environ.items() if not name.startswith("DOCKER_")} | extra


def run(
    argv: Sequence[str],
    *,
    stdin: str | None = None,
    env: Mapping[str, str] | None = None,
    timeout: float = 60,
) -> str:
    """Run a program and return its standard output.

    Raises LabError if the program fails (with its output), is missing, or takes longer than `timeout` seconds.
    """
    done = attempt(argv, stdin=stdin, env=env, timeout=timeout)
    if done.returncode != 0:
        said = (done.stderr or done.stdout).strip() or "nothing printed"
        raise LabError(f"'{' '.join(argv)}' failed with exit code {done.returncode}: {said}")
    return done.stdout


def attempt(
    argv: Sequence[str],
    *,
    stdin: str | None = None,
    env: Mapping[str, str] | None = None,
    timeout: float = 60,
) -> subprocess.CompletedProcess[str]:
    """Run a program that is allowed to fail. Raises LabError only if it is missing or times out."""
    try:
        return subprocess.run(
            list(argv),
            input=stdin,
            stdin=subprocess.DEVNULL if stdin is None else None,
            capture_output=True,
            text=True,
            env=environment() if env is None else env,
            timeout=timeout,
            check=False,
        )
    except FileNotFoundError as error:
        raise LabError(f"'{argv[0]}' is not installed on this machine: run `tests/lab/lab up`") from error
    except subprocess.TimeoutExpired as error:
        raise LabError(f"'{' '.join(argv)}' timed out after {timeout:.0f} s") from error


def run_to_file(argv: Sequence[str], path: Path, *, timeout: float = 60) -> None:
    """Run a program and write its binary standard output to a file. Raises LabError if the program fails."""
    with path.open("wb") as output:
        done = subprocess.run(
            list(argv),
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.PIPE,
            env=environment(),
            timeout=timeout,
            check=False,
        )
    if done.returncode != 0:
        said = done.stderr.decode(errors="replace").strip() or "nothing printed"
        raise LabError(f"'{' '.join(argv)}' failed with exit code {done.returncode}: {said}")


def read_arguments(pid: int) -> list[str]:
    """Return a process's command line. It is empty when the process is gone or a zombie."""
    try:
        return Path(f"/proc/{pid}/cmdline").read_bytes().decode(errors="replace").split("\0")[:-1]
    except OSError:
        return []


def wait_until(condition: Callable[[], bool], what: str, seconds: float) -> None:
    """Raise LabError unless the condition holds in time."""
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise LabError(f"timed out after {seconds:.0f} s waiting for {what}")
        time.sleep(0.05)


@contextlib.contextmanager
def lock_folder(directory: Path) -> Iterator[None]:
    """Create a folder and hold its lock. The kernel releases the lock if its holder dies."""
    directory.mkdir(parents=True, exist_ok=True)
    with open(os.open(directory / "lock", os.O_CREAT | os.O_RDWR, 0o600)) as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield
