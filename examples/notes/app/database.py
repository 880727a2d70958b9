"""Connects to the service `db` with the password from the secret."""

from pathlib import Path

from pg8000.native import Connection


def connect(timeout: float | None = None) -> Connection:
    password = Path("/run/secrets/db_password").read_text()
    return Connection("postgres", host="db", password=password, timeout=timeout)
