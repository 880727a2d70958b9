"""Generates the login that the previews of a project share. The routers' table puts it before each of their routes."""

from __future__ import annotations

import secrets

from msgspec.structs import replace

from swarm_agent.model.routing.password_hashes import hash_password
from swarm_agent.model.stack.previews import PreviewLogin, PreviewSetup
from swarm_agent.store.tx import Tx

USER = "preview"


def provide_login(tx: Tx, setup: PreviewSetup) -> PreviewSetup:
    """Return the set-up with a login. One that it has stays, so visitors keep their password."""
    return setup if setup.login is not None else renew_login(tx, setup)


def renew_login(tx: Tx, setup: PreviewSetup) -> PreviewSetup:
    """Give the set-up a new password. The former one ends when the routers have their next table."""
    password = secrets.token_hex(16)
    login = PreviewLogin(USER, password, hash_password(password, secrets.token_hex(8)))
    return tx.update(replace(setup, login=login))
