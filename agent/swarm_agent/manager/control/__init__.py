"""Validates and applies user requests, with the same errors as Swarm.

Each function checks a request against the state in its store transaction, and writes. Every refusal is a `ClusterError`
with Swarm's text and status (SwarmKit's manager/controlapi). Callers pass in time and randomness, so a change can be
evaluated again when its batch is full.
"""
