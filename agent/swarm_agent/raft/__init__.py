"""Raft: a log that a majority of managers holds, in the same order, on disk.

core.py makes the decisions and does no I/O. wal.py and snapshots.py store the log on disk. driver.py connects both to
an event loop and a transport.
"""
