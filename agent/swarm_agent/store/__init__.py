"""The replicated object store: what users declared and what the leader decided.

`Store` (store.py) is the entry point. Reads go through a `View`, writes through `Store.update(fn)`. A `Proposer` (in
production, the raft driver) makes each write durable and replicates it to all managers.
"""
