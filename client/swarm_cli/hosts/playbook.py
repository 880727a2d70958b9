"""Runs one playbook through ansible-runner, with this installation's Ansible, collection and settings."""

from __future__ import annotations

import contextlib
import os
import shlex
import signal
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from swarm_client.rules import remedies

from .logins import Logins
from .report import Report

_HERE = Path(__file__).parent
# pip installs the collection beside this package. A checkout has it in collections/.
_INSTALLED, _CHECKED_OUT = _HERE.parents[1], _HERE.parents[2] / "collections"
_COLLECTIONS_PATH = _INSTALLED if (_INSTALLED / "ansible_collections").is_dir() else _CHECKED_OUT
_COLLECTION = _COLLECTIONS_PATH / "ansible_collections" / "swarm" / "cluster"
# The command's own playbooks, those of an installed collection, and those of a checkout.
_FOLDERS = (_HERE / "plays", _COLLECTION / "playbooks", _HERE.parents[2] / "playbooks")
_FRONT_END = {remedies.VARIABLE: remedies.COMMAND}  # makes filters and modules advise commands, not playbooks
_GRACE = 5  # seconds for Ansible to end its workers


def run(
    name: str, inventories: Sequence[Path], variables: Mapping[str, Any], logins: Logins, folder: Path, report: Report
) -> int:
    """Return Ansible's exit code. Raises KeyboardInterrupt after a signal, once Ansible has ended."""
    import ansible_runner  # type: ignore[import-untyped]  # slow to load, and most verbs run no playbook

    path = next(path for place in _FOLDERS if (path := place / f"{name}.yml").exists())
    asking = [] if logins.password is None else ["--ask-become-pass"]
    mode = ["--check"] if report.is_check else []
    with _signals_passed_on(report) as caught:

        def must_kill() -> bool:
            report.tick()
            return bool(caught) and (not report.pid or time.monotonic() > min(caught.values()) + _GRACE)

        runner = ansible_runner.interface.init_runner(
            # pipx and uv do not put ansible-playbook on PATH, and one that is there belongs to another Ansible.
            binary=sys.executable,
            cmdline=shlex.join(["-P", "-m", "ansible", "playbook", str(path), *asking, *mode]),
            inventory=[str(inventory) for inventory in inventories],
            extravars={**variables, "command_environment": _FRONT_END},
            envvars=_environment(logins, folder),
            passwords={r"^BECOME password.*:\s*$": logins.password},
            suppress_env_files=True,  # keeps the password off the disk
            private_data_dir=tempfile.mkdtemp(dir=folder),
            project_dir=os.getcwd(),
            fact_cache_type="memory",
            quiet=True,
            event_handler=report.take,
            cancel_callback=must_kill,
        )
        runner.config.pexpect_timeout = 0.5
        runner.config.pexpect_use_poll = False  # poll() of macOS does not work on terminals
        runner.run()
    return 1 if runner.rc is None else int(runner.rc)


def _environment(logins: Logins, folder: Path) -> dict[str, str]:
    return {
        **_FRONT_END,
        "ANSIBLE_CONFIG": str(_HERE / "plays" / "ansible.cfg"),
        "ANSIBLE_COLLECTIONS_PATH": str(_COLLECTIONS_PATH),  # Ansible would prefer a copy from ansible-galaxy
        "ANSIBLE_HOST_KEY_CHECKING": "True",  # ansible-runner turns it off
        "ANSIBLE_SSH_HOST_KEY_CHECKING": "True",
        "ANSIBLE_SSH_ARGS": shlex.join([*logins.options, "-oBatchMode=yes"]),
        "ANSIBLE_SSH_CONTROL_PATH_DIR": str(folder),
        "ANSIBLE_LOCAL_TEMP": str(folder / "ansible"),
        "ANSIBLE_NOCOLOR": "True",
        "OBJC_DISABLE_INITIALIZE_FORK_SAFETY": "YES",  # macOS may otherwise kill Ansible's forked workers
    }


@contextlib.contextmanager
def _signals_passed_on(report: Report) -> Iterator[dict[int, float]]:
    """Yield the caught signals with their times. Ansible has a terminal of its own, so Ctrl-C does not reach it.
    ansible-runner would kill it at once, which leaves its workers running."""
    caught: dict[int, float] = {}

    def stop_ansible() -> None:
        if report.pid:
            with contextlib.suppress(ProcessLookupError):
                os.kill(report.pid, signal.SIGTERM)

    def catch(number: int, _frame: object) -> None:
        caught.setdefault(number, time.monotonic())
        stop_ansible()

    numbers = (it for it in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP) if signal.getsignal(it) != signal.SIG_IGN)
    before = {number: signal.signal(number, catch) for number in numbers}
    try:
        yield caught
    except Exception:
        stop_ansible()
        if not caught:
            raise
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
    if caught:
        raise KeyboardInterrupt(next(iter(caught)))
