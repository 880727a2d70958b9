"""Sets the MTU of bridges and of the containers on them.

An engine network keeps the MTU that it was created with, and cannot be created again while it has containers. If the
host's MTU sinks, their large frames no longer fit into the tunnel, and a bridge drops such frames without a notice. So
we change both ends of each container's link. Blocking; runs in a worker thread.
"""

from __future__ import annotations

import logging
import os
import socket
from collections.abc import Mapping
from contextlib import suppress

from swarm_agent.system.netlink import Attributes, NetlinkSocket, pack, socket_inside

from . import links

log = logging.getLogger("swarm.network")

_GET_NAMESPACE_ID, _NAMESPACE_ID, _NAMESPACE_PID = 90, 1, 2  # linux/net_namespace.h


def fits(bridges: Mapping[str, int]) -> bool:
    """Whether these bridges (name → MTU) and their containers have that MTU."""
    if not bridges:
        return True
    with NetlinkSocket() as kernel:
        return not _misfits(kernel, bridges)


def fit(kernel: NetlinkSocket, bridges: Mapping[str, int]) -> None:
    """Give these bridges and their containers that MTU. A container that has no process yet is left for later."""
    misfits = _misfits(kernel, bridges) if bridges else []
    processes = _processes(kernel) if any(link.other_end for link, _ in misfits) else {}
    for link, mtu in misfits:
        try:
            if link.other_end:
                namespace, index = link.other_end
                if namespace not in processes:
                    continue
                with NetlinkSocket(socket_inside(processes[namespace], socket.AF_NETLINK, socket.SOCK_RAW)) as inside:
                    links.set_mtu(inside, index, mtu)
            links.set_mtu(kernel, link.index, mtu)
        except OSError as error:
            if error.errno not in links.ALREADY_GONE:
                log.warning("cannot set the MTU of %s to %d: %s", link.name, mtu, error)


def _misfits(kernel: NetlinkSocket, bridges: Mapping[str, int]) -> list[tuple[links.Link, int]]:
    """The containers' links and then the bridges that have another MTU, each with the right one."""
    present = links.links(kernel)
    wanted = {link.index: bridges[link.name] for link in present if link.name in bridges}
    ports = [(link, wanted[link.master]) for link in present if link.other_end and link.master in wanted]
    own = [(link, wanted[link.index]) for link in present if link.index in wanted]
    return [(link, mtu) for link, mtu in (*ports, *own) if link.mtu != mtu]


def _processes(kernel: NetlinkSocket) -> dict[int, int]:
    """One process in each network namespace, by the namespace's id."""
    found = {}
    for pid in map(int, filter(str.isdecimal, os.listdir("/proc"))):
        with suppress(OSError):  # it has ended
            [body] = kernel.ask(_GET_NAMESPACE_ID, bytes(4) + pack({_NAMESPACE_PID: pid}))
            found[Attributes(body, 4).number(_NAMESPACE_ID)] = pid
    return found
