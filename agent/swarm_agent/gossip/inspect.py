"""Diagnostics: one node's view of each member, as structs for `swarmctl members` and as explanatory sentences.

This module only reads the core. Times are seconds before now, in active time: pauses of this process do not count.
"""

from __future__ import annotations

import msgspec

from .core import GossipCore
from .members import Peer
from .tables import BASELINE, RowLog
from .types import State


class MemberView(msgspec.Struct, frozen=True, kw_only=True, rename="pascal"):
    """One member. `heard`: seconds since its last direct message to us.

    `rows`: how many of its rows this node holds. Of its `newest` changes, this node has received `version` and has
    applied `applied` to the kernel and DNS. `acked`: how many of our changes the member has applied.
    """

    id: str
    address: str
    state: str
    incarnation: int
    since: float
    heard: float | None = None
    verdict_in: float | None = None
    accusers: list[str] = []
    flaps: float = 0.0
    stall: float = 0.0
    rows: int = 0
    version: int = 0
    newest: int = 0
    applied: int = 0
    acked: int = 0


class GossipView(msgspec.Struct, frozen=True, kw_only=True, rename="pascal"):
    """This node and all members, itself first. `health` 0 is healthy. Timers stretch by health + 1."""

    id: str
    health: int
    stall: float
    version: int
    queues: dict[str, int]
    counters: dict[str, int]
    members: list[MemberView]


def view(core: GossipCore) -> GossipView:
    """Build the full view in one pass over members and rows."""
    context = core.context
    me = context.me
    newest = core.rows.own.watermark
    state = core.public(me).state.name.lower()
    this = msgspec.structs.replace(_member(core, me), state=state, since=0.0, heard=0.0, applied=newest, acked=newest)
    return GossipView(
        id=me.id,
        health=context.awareness.score,
        stall=this.stall,
        version=newest,
        queues=context.queue.lengths(),
        counters=core.stats(),
        members=[this, *(_member(core, peer) for peer in sorted(context.members, key=lambda peer: peer.id))],
    )


def _member(core: GossipCore, peer: Peer) -> MemberView:
    context = core.context
    now = context.timers.now
    log = core.rows.log(peer.id) or RowLog(peer.id)
    suspicion = peer.suspicion
    host, port = peer.address
    return MemberView(
        id=peer.id,
        address=f"[{host}]:{port}" if ":" in host else f"{host}:{port}",
        state=peer.state.name.lower(),
        incarnation=peer.incarnation,
        since=round(now - peer.since, 1),
        heard=round(now - peer.last_contact, 1) if peer.last_contact >= 0 else None,
        verdict_in=round(max(0.0, suspicion.deadline - now), 1) if suspicion is not None else None,
        accusers=sorted(suspicion.accusers) if suspicion is not None else [],
        flaps=round(peer.flapping(now, context.config.flap_memory), 1),
        stall=peer.info.stall / 10,
        rows=sum(entry.value is not None and key != BASELINE for key, entry in log.entries.items()),
        version=log.watermark,
        newest=log.newest,
        applied=log.applied.sequence if log.applied.epoch == log.epoch else 0,
        acked=core.acks.acked(peer),
    )


def explain_member(core: GossipCore, id: str) -> list[str]:
    """Explain a member's state as this node sees it. Empty if the member is unknown."""
    context = core.context
    if id == context.me.id:
        health = f"health score {context.awareness.score}" + (" (healthy)" if not context.awareness.score else "")
        lines = [f"{id} is this node: {health}; it has refuted {context.counters['refutations']} accusations."]
        if late := sorted(core.acks.missing(core.rows.own.watermark)):
            lines.append(f"These hosts have not applied all of its rows yet: {', '.join(late)}.")
        return lines
    peer = context.members.get(id)
    if peer is None:
        return []
    now, member = context.timers.now, _member(core, peer)
    heard = member.heard
    contact = "never contacted this node directly" if heard is None else f"last contacted this node {heard:.1f} s ago"
    lines = [f"{id} at {member.address} is {member.state} (for the last {now - peer.since:.1f} s); it {contact}."]
    if peer.suspicion is not None:
        by = ", ".join(member.accusers) or "Other members"
        lines.append(f"{by} accused it. This node will declare it dead in {member.verdict_in:.1f} s unless it answers.")
        if peer.last_accepted > peer.suspicion.start - 1:
            lines.append("Its host accepts connections, but its agent does not respond.")
        if peer.last_refused > peer.suspicion.start - 1:
            lines.append("Its host refuses connections: the host is up, but the agent is not running.")
    elif peer.state is State.DEAD:
        lines.append("This node keeps pinging it. It rejoins when it responds.")
    elif peer.state is State.LEFT:
        lines.append("It announced that it left: its agent left the cluster or stopped permanently.")
    if peer.info.stall:
        lines.append(f"It recently paused for up to {member.stall:.1f} s, so it gets more time to answer.")
    if member.flaps:
        lines.append(f"It was falsely accused recently, so it gets {1 + member.flaps:.1f} times as long to answer.")
    if core.rows.log(id) is not None:
        hidden = "" if peer.live else " The rows are hidden until it returns."
        changes = f"{member.version} of {member.newest} changes"
        lines.append(f"This node has {member.rows} of its rows ({changes}).{hidden}")
    behind = core.rows.own.watermark - member.acked
    if peer.live and behind > 0:
        lines.append(f"It has not acknowledged the last {behind} changes of this node's rows.")
    return lines


def explain_key(core: GossipCore, table: str, key: str) -> list[str]:
    """Explain the state of the rows with that key: one sentence for each owner that has or had one."""
    found = []
    for log in core.rows.logs():
        entry = log.entries.get((table, key))
        if entry is None:
            continue
        sentence = explain_row(core, table, key, log.owner)
        if log is core.rows.own:
            late = sorted(core.acks.missing(entry.sequence))
            sentence += (
                f" These hosts have not applied it yet: {', '.join(late)}."
                if late
                else " All live hosts have applied it."
            )
        elif log.applied < (entry.epoch, entry.sequence):
            sentence += " This host's kernel has not applied it yet."
        found.append(sentence)
    return found


def explain_row(core: GossipCore, table: str, key: str, owner: str) -> str:
    """Why this owner's row is, or is not, visible here."""
    name = f"row {key!r} of table {table!r} from {owner}"
    log, peer = core.rows.log(owner), core.context.members.get(owner)
    state = peer.state.name.lower() if peer is not None else ""
    if log is None:
        known = f"{state}, and this node has received no rows from it" if state else "not a known member"
        return f"{name} is missing: {owner} is {known}."
    version = f"{log.watermark} of {log.newest} changes of process {log.epoch}"
    entry = log.entries.get((table, key))
    if entry is None:
        hint = (
            "the missing changes may contain it"
            if log.behind
            else "its owner never published it, or withdrew it long ago"
        )
        return f"{name} is missing: this node has {version}; {hint}."
    change = f"change {entry.sequence} of process {entry.epoch}"
    if entry.value is None:
        return f"{name} is missing: {owner} withdrew it with {change}."
    if log is not core.rows.own and (peer is None or not peer.live):
        hidden = f"{owner} is {state or 'not a known member'}"
        return f"{name} is hidden: {hidden}; this node keeps it ({change}) and shows it when {owner} returns."
    stale = (
        " It comes from an earlier process and stays until the new process has published all its rows."
        if entry.epoch < log.epoch
        else ""
    )
    behind = " This node is waiting for newer changes." if log.behind else ""
    return f"{name} is visible: {change}; this node has {version}.{stale}{behind}"


def keys_like(core: GossipCore, table: str, prefix: str) -> list[str]:
    """The table's keys with that prefix, visible or not."""
    keys = {key for log in core.rows.logs() for (name, key) in log.entries if name == table and key.startswith(prefix)}
    return sorted(keys)
