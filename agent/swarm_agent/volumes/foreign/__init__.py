"""Containers that the cluster did not create, and how they are kept from the data of its tasks."""
