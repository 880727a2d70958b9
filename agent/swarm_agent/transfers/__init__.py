"""Transfers of large data between hosts, with the leader's permission. The users of this package say what is sent."""
