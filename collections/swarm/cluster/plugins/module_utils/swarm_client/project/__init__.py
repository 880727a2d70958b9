"""The steps of a deployment that need the user's machine: git, and its Docker engine."""
