"""Clients and helpers for what the host provides: its engine, kernel, systemd, processes and disks."""
