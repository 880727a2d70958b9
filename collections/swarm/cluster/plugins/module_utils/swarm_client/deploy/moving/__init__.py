"""Moves a Compose project that runs on one of the hosts into the cluster. move.py has the steps."""
