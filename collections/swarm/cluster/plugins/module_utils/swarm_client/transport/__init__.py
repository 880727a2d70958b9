"""Finds a cluster's managers, and connects to one through ssh, TLS or a unix socket."""
