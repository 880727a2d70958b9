"""Computes the changes of a deployment. No I/O."""
