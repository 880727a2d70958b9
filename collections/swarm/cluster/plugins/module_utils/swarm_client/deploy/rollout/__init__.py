"""Applies the changes of a plan, and waits until the services are ready."""
