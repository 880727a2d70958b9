"""Cluster objects in the Engine API's format, and shared definitions: ids, states, errors, wire messages."""
