"""The outage of examples/notes-ha when it loses the host that has both the primary and the floating address."""

import http.client
import time
from datetime import datetime
from pathlib import Path
from statistics import median

from tests.support import failover
from tests.support.faults import WAIT
from tests.support.records import NO_ANSWER, SAVED, Writers, longest_gap
from tests.support.waiting import eventually

FAULTS = {
    "power loss": lambda lab, host: host.kill(),
    "cut off": lambda lab, host: lab.cut(host.name),
    "drain": lambda lab, host: host.docker(f"node update --availability drain {host.name}"),
}


def read(site, _record):
    """Ask for a page that needs no database."""
    try:
        return SAVED if site.ask("GET", path="/health")[0] == 200 else NO_ANSWER, ""
    except (OSError, http.client.HTTPException) as error:
        return NO_ANSWER, repr(error)


def measure(notes, fault):
    """Return one value for each column of the table."""
    host = notes.primary()
    notes.give_address_to(host)
    with Writers([notes.entrance], notes.root, timeout=1, send=read) as reader:
        notes.writes()
        FAULTS[fault](notes.lab, host)
        begun = time.time()
        others = notes.others(host)
        eventually(lambda: any(notes.patroni(it, "/patroni")["role"] == "primary" for it in others), WAIT, every=2)
        ended = notes.writes()
    notes.lab.restore()
    others[0].docker(f"node update --availability active {host.name}")
    notes.settle()
    promoted = datetime.fromisoformat(notes.patroni(host, "/history")[-1][3]).timestamp()
    # The failover begins with the last write that the old primary saved.
    lost = max(it.ended for it in notes.writers.requests if it.outcome == SAVED and it.ended < promoted)
    site, writes = (longest_gap(client.requests, begun, ended) for client in (reader, notes.writers))
    return site, promoted - lost, writes, writes - (promoted - lost)


def table(lab, home, rounds):
    """Yield the table's lines. A cell has the median, and the worst round in brackets."""
    yield "| Fault | Stateless site, s | Patroni's failover, s | Writes, s | Writes after Patroni, s |"
    yield "| --- | ---: | ---: | ---: | ---: |"
    with failover.deployed(lab, Path(home)) as notes:
        for fault in FAULTS:
            columns = zip(*(measure(notes, fault) for _ in range(rounds)), strict=True)
            yield f"| {fault} | {' | '.join(f'{median(it):.1f} ({max(it):.1f})' for it in columns)} |"
        notes.check_records()
