"""Managed volumes on the leader: adoption, moves, the orders of hosts, and what users see."""
