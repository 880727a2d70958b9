"""Chooses a node for each task."""
