# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""The steps of a reboot that run on the host itself."""

from __future__ import annotations

import contextlib
import signal
import socket
import sys
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from .swarm_client.api.errors import ClientError
from .swarm_client.api.polling import poll

FINISH = 3  # the most seconds for which new connections to the floating address wait for the open ones
_ESTABLISHED, _SYN_RECEIVED = "01", "03"  # in /proc/net/tcp

Run = Callable[[Sequence[str]], tuple[int, str, str]]


def boot_of(boot_id: str, stat_of_init: str) -> str:
    """Identify a boot, from /proc/sys/kernel/random/boot_id and /proc/1/stat.

    A container shares the kernel's id with its machine, and keeps it through a reboot. So the time at which the first
    process started is added.
    """
    fields = stat_of_init.rpartition(")")[2].split()
    return f"{boot_id.strip()}.{fields[19] if fields else ''}"


def this_boot() -> str:
    return boot_of(Path("/proc/sys/kernel/random/boot_id").read_text(), Path("/proc/1/stat").read_text())


def runs_controller(boot: str, controller: str, *, is_container: bool) -> bool:
    """Whether a reboot of the host would end the controller, which may run in a container on it."""
    kernel, _dot, start = boot.partition(".")
    other_kernel, _dot, other_start = controller.partition(".")
    return kernel == other_kernel and (not is_container or other_start in (start, ""))


def release_address(address: str, run: Run) -> None:
    """Hand the floating address to another router. Raises ClientError.

    The new holder would reset the old one's connections. So new ones are held back until the open ones have ended.
    Their clients repeat the first packet, and reach the new holder.
    """
    with _holding_back(address, run):
        for _waited in poll(FINISH, 0.05):  # a client may keep its connection for ever
            if not has_connections(Path("/proc/net/tcp").read_text(), address):
                break
        _must(run, ["systemctl", "restart", "swarm-address"])  # keepalived gives it up, and returns as a standby


def has_connections(table: str, address: str) -> bool:
    """Whether a client is connected to the router at this address. `table`: the text of /proc/net/tcp."""
    number = int.from_bytes(socket.inet_aton(address), sys.byteorder)
    own = {f"{number:08X}:{port:04X}" for port in (80, 443)}
    rows = (line.split() for line in table.splitlines()[1:])
    return any(row[1] in own and row[3] in (_ESTABLISHED, _SYN_RECEIVED) for row in rows)


@contextlib.contextmanager
def _holding_back(address: str, run: Run) -> Iterator[None]:
    # The rule acts before routing. Without the address, this host would forward a packet to the first router that
    # claims it. That router may lose the election a moment later, and the winner would reset the connection.
    rule = ["PREROUTING", "--table", "mangle", "--destination", address, "--protocol", "tcp", "--syn", "--jump", "DROP"]
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):  # the rule must not outlive an interrupted run
        signal.signal(number, signal.SIG_IGN)
    _must(run, ["iptables", "--wait", "10", "--insert", *rule])
    try:
        yield
    finally:
        _must(run, ["iptables", "--wait", "10", "--delete", *rule])


def _must(run: Run, command: Sequence[str]) -> None:
    code, _out, err = run(command)
    if code:
        raise ClientError(f"`{' '.join(command)}` failed: {err.strip()}")
