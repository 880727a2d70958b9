"""Computes the desired kernel state from the cluster's tables, and its difference from the observed state. Pure."""
