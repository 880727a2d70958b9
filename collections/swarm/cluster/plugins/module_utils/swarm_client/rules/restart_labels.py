"""The label for a project's service without `restart`. Its spec looks like one with `restart: always`."""

from __future__ import annotations

UNTIL_SUCCESS = "swarm.deploy.until_success"
"""On a service: its tasks are replaced until one exits with code 0. Unlike a restart policy, a new label keeps them."""
