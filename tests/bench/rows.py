"""What each row of the benchmark measures, and which rows its picture shows."""

from __future__ import annotations

import re

SENTENCES = {
    r"swarm init": "The first host creates a cluster.",
    r"join, (.+)": r"A host joins as a \1.",
    r"idle processor, .+": "This share of one core is used while three tasks run and nothing changes.",
    r"idle memory, .+": "The process has this resident memory while nothing changes.",
    r"create \d+, .+": "A new service starts all its tasks.",
    r"create \d+ on an overlay, .+": "A new service starts all its tasks on an overlay network.",
    r"remove \d+.+": "The engines delete the last container of a removed service.",
    r".+ engines alone, running": "The engines start these containers without a cluster, which is the lower limit.",
    r".+ engines alone, gone": "The engines stop and delete these containers without a cluster.",
    r"scale (\d+) → (\d+).+": r"A service goes from \1 to \2 running tasks.",
    r"crash .+": "A new task replaces one whose container was killed.",
    r".*update .+: all new RUNNING": "All tasks run the new image.",
    r".*update .+: completed": "The update ends, after the 5 s in which it watches the last task.",
    r"service created .+": "A task can resolve the name of a new service on another host.",
    r"\d+ services of 1, .+": "Services are created one after the other, and all their tasks start.",
    r"\d+ services of 1 removed, .+": "Services are removed one after the other, and all their containers end.",
    r"GET .+, of a follower": "A follower answers this request.",
    r"GET .+": "The leader answers this request.",
    r"creates per second, .+": "Concurrent clients create services without tasks on the leader.",
    r"removals per second, .+": "Concurrent clients remove services without tasks on the leader.",
    r".+ → node down": "The leader marks the lost host as down.",
    r".+ → (replacements|its tasks) RUNNING.*": "The lost host's tasks run on other hosts.",
    r".+ → create accepted": "A new leader accepts its first change.",
    r"agent started → its socket answers": "A restarted agent answers its first request.",
    r"agent started → it leads.+": "A restarted manager serves the cluster's state again.",
    r"names per second": "A task sends 100 DNS queries at a time to the first server in its `resolv.conf`.",
    r"latency of a name": "A task waits this long for one DNS answer from that server.",
    r"throughput, .+": "One TCP connection sends as fast as it can.",
    r"connects per second, .+": "One client opens a connection, exchanges a byte, closes it, and starts again.",
    r"latency, .+": "One byte travels to the server and back on an open connection.",
    r"web requests per second, .+": "wrk requests a short page from nginx over 16 connections.",
    r"web p99, .+": "99 of 100 of these requests take less time.",
}
"""The first pattern that matches a row's name is used."""

IMPORTANT = (
    "create 1, all RUNNING",
    "100 services of 1, all RUNNING",
    "rolling update of 10 by 2: all new RUNNING",
    "crash → replacement RUNNING, delay 0",
    "host without power → replacements RUNNING",
    "leader of three lost → create accepted",
    "creates per second, 3 managers, 8 at once",
    "latency of a name",
    "latency, task to task on another host",
    "throughput, task to task on another host",
)


def sentence(case: str) -> str:
    """What the row measures. Raises LookupError for a row that has no sentence yet."""
    for pattern, text in SENTENCES.items():
        if found := re.fullmatch(pattern, case):
            return found.expand(text)
    raise LookupError(f"the row {case!r} has no sentence; add one to tests/bench/rows.py")
