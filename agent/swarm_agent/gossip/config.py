"""The gossip settings and their trade-offs. Production uses the defaults.

The defaults aim at half of memberlist's detection time, with fewer false deaths than its LAN defaults. Four things
compensate for the short intervals: many retransmits of every fact (broadcast.py), timers that exclude pauses of this
process (timers.py), a direct check before a death is declared, and a reply with the accusation to packets from an
accused node (membership.py). tests/bench/gossip_sim.py compares the choices.
"""

from __future__ import annotations

import msgspec


class GossipConfig(msgspec.Struct, frozen=True, kw_only=True):
    """All times in seconds."""

    # Failure detection. One member is probed each interval, in random order. Shorter intervals find deaths sooner and
    # cost 2 packets each.
    probe_interval: float = 0.5
    # Time to wait for a direct ack before trying relays and TCP. Must exceed the network's round trip plus a short
    # event loop delay.
    probe_timeout: float = 0.2
    # Relays used when a direct probe fails. More relays distinguish a lost packet from a dead host better.
    indirect_checks: int = 3

    # Skip the probe if the member sent us a packet in the last skip_heard · min(2, others) intervals. In a small group
    # this halves packets and wake-ups, and delays detection by 0.1 to 0.2 s. Large groups rarely skip. 0 disables it.
    skip_heard: float = 0.75

    # A confirmed suspicion lasts max(suspicion_least, suspicion_mult · log10 N) · probe_interval, an unconfirmed one up
    # to suspicion_max_mult times that. 50 members give 3.3 s, so pauses of up to 4 s rarely look like a death.
    suspicion_least: float = 3.0
    suspicion_mult: float = 3.9
    suspicion_max_mult: float = 6.0
    # Independent accusers that shorten the suspicion to its minimum (Lifeguard's K). Not used below K + 2 members.
    confirmations: int = 3
    # Minimum suspicion of a member whose host accepts TCP connections while its process does not answer (it is slow or
    # paused). A process that hangs permanently is detected that much later.
    suspicion_unresponsive: float = 4.0
    # A host that refuses connections is up but its agent is not, most likely because of a restart. Each refusal extends
    # the suspicion by suspicion_unresponsive, up to this total.
    suspicion_away: float = 30.0
    # Flap damping: each time a member refutes a death, or a suspicion late, its later suspicions get longer, by up to
    # this many times the base duration. The penalty decays over flap_memory.
    flap_max: float = 4.0
    flap_memory: float = 300.0
    # A host that was paused (a frozen VM, no CPU) announces the duration. Its suspicions then last at least 1.5 times
    # that plus 0.5 s, until it has run without a pause for stall_memory. The normal suspicion time covers pauses below
    # stall_min. Pauses above stall_max count as outages and are ignored.
    stall_min: float = 1.0
    stall_max: float = 15.0
    stall_memory: float = 300.0
    # A reported death counts only as a suspicion if the member sent us a packet within this time.
    contradiction: float = 1.0

    # Health score 0 .. max-1; each point stretches our own probe timers by one unit (Lifeguard: 8).
    awareness_max: int = 8
    # A timer that is later than this means that the process was paused. The pause counts toward no deadline.
    stall: float = 0.2

    # Facts are resent each interval to gossip_nodes members, up to their send limit. New facts go out sooner, after
    # flush_delay, which lets them share a packet. So each hop takes only milliseconds.
    gossip_interval: float = 0.1
    gossip_nodes: int = 3
    flush_delay: float = 0.005
    # Miss probability about N·e^-L with L = ceil(ln N + margin): 11.5 means 1 in 100,000 broadcasts.
    spread_margin: float = 11.5
    # Caps L at this many sends per peer. Anti-entropy repairs what is missed.
    sends_per_peer: int = 6
    # Queued entries per class (membership, own rows, relayed rows). On overflow the most-sent entry is dropped.
    queue_limit: int = 4096
    # UDP payload, including all framing. 1,400 fits the Ethernet MTU with room for a tunnel header.
    packet_size: int = 1400

    # Anti-entropy. Every packet carries a digest. A difference that lasts sync_patience starts an exchange with that
    # peer, at most one per sync_gap. A periodic full exchange is the backstop. Its interval grows with log2 N above 32
    # members.
    sync_interval: float = 30.0
    sync_patience: float = 1.0
    sync_gap: float = 1.0
    # Row bytes in one exchange; the rest follows in the next one, so that no reply stalls the loop.
    sync_bytes: int = 2 * 1024 * 1024
    # Repair of one owner's rows: the delay before the first pull (gossip may still deliver). It doubles to the maximum.
    repair_delay: float = 0.1
    repair_max: float = 5.0
    # Interval at which a waiting owner asks for missing acknowledgements.
    ask_interval: float = 0.15

    # One random dead member is pinged each reconnect_interval. One seed that is not a live member is contacted each
    # seed_interval.
    reconnect_interval: float = 1.0
    seed_interval: float = 10.0
    # Dead members and their hidden rows are remembered for a day, those that left for ten minutes.
    dead_retention: float = 86400.0
    left_retention: float = 600.0
    # Rows of an owner's previous process stay visible until the new process has published its baseline, or at most this
    # long.
    takeover_grace: float = 10.0

    # Limits against bugs and floods.
    value_limit: int = 64 * 1024
    own_bytes_limit: int = 8 * 1024 * 1024
    meta_limit: int = 512
    relays_limit: int = 256
    unknown_limit: int = 256
    tombstone_limit: int = 512
