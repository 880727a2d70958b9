"""The replicated object store. It holds the users' specs and the leader's decisions.

`Store` (store.py) is the entry point. Reads go through a `View`, writes through `Store.update(fn)`. A `Proposer` (in
production, the raft driver) makes each write durable and replicates it to all managers.
"""
