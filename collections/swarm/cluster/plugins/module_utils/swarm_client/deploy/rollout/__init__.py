"""Submits a plan as a release, and shows what the cluster does with it."""
