"""Measures how cost grows with nodes and tasks. The leader and its TLS sessions are real; tasks are simulated.

    sudo .venv/bin/python -m tests.bench.growth [--nodes 100 300 1000] [--tasks 10 30] [--out docs/benchmarks/growth.md]

`leader.py` is a process with all parts of a leading manager: the log on disk, the store, all control loops and the
management plane. `workers.py` is a second process with one real session client per node. Each node gets its certificate
with a join token. Work that is local to each node is left out: engines, gossip and the data plane.
"""
