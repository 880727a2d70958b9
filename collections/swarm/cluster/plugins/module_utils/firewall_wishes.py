# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""What a host's packet filter must admit for the cluster. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

COMMENT = "swarm-cluster"
"""Marks our rules among the operator's."""


class Wishes(NamedTuple):
    """`ports` by protocol are open to the `sources`. `public` TCP ports and the group of `vrrp` are open to all."""

    sources: list[str]
    ports: dict[str, list[int]]
    public: list[int]
    vrrp: str


NOTHING = Wishes([], {}, [], "")


def ports_by_protocol(ports: Mapping[str, int]) -> dict[str, list[int]]:
    """All ports that a host may need. A worker may become a manager, and a cluster may turn on encryption."""
    inside_wireguard = ports["vxlan"] - 1
    return {
        "tcp": sorted({ports["manager"], ports["gossip"]}),
        "udp": sorted({ports["gossip"], inside_wireguard, ports["vxlan"], ports["encrypted"]}),
    }


def merged_hosts(known: Mapping[str, str], given: Mapping[str, str | None], purge: bool) -> dict[str, str]:
    """The data path address of each host, by its cluster address. For None, the known one stays."""
    kept = {} if purge else dict(known)
    return kept | {address: data_path or known.get(address, address) for address, data_path in given.items()}
