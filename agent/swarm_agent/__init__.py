"""The agent: one program that runs on every host, as a manager or a worker."""

__version__ = "0.11.0-dev0"
"""The version of the agent, the controller's package and the collection. galaxy.yml must repeat it."""
