"""Turns gossiped rows into this host's network and DNS, and attaches plain containers to cluster networks."""
