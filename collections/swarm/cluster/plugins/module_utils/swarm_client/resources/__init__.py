"""Reads and changes single objects of the API: services, networks, secrets, volumes and others."""
