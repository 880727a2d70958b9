"""Adds and removes access keys, and asks the managers whether keys can log in. All functions raise ClientError."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from ..api.answers import Json, parse_answer
from ..api.client import Client, join_path
from ..api.errors import ClientError
from ..api.schema import ManagerLogin
from ..rules.remedies import advise_verb

KEYS = "/swarm-agent/v1/access-keys"


@dataclass(frozen=True)
class KeyChange:
    """The key before and after, as the API has it."""

    key: Json
    before: Json | None = None
    changes: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    exposes: tuple[str, ...] = ()  # a sentence for each new privilege


def list_keys(client: Client) -> list[Json]:
    """Return all keys, as the API has them."""
    return list(client.get(KEYS))


def find_key(client: Client, name: str) -> Json | None:
    """Return the key with this name in any letter case."""
    return next((key for key in list_keys(client) if key["Name"].lower() == name.lower()), None)


def put_key(
    client: Client,
    name: str,
    public_key: str,
    *,
    role: str,
    stacks: Sequence[str],
    allow: Sequence[str],
    expires_at: str,
    replaces: bool,
    dry_run: bool = False,
) -> KeyChange:
    """Add an access key. With `replaces`, it may replace the key or the grant of the same name."""
    grant = {"Role": role, "Stacks": stacks, "Allow": allow}
    body = {"Name": name, "PublicKey": public_key, "Grant": grant, "ExpiresAt": expires_at}
    return parse_answer(KeyChange, client.call("POST", KEYS, {"replace": replaces, "dry-run": dry_run}, body))


def extend_key(
    client: Client, name: str, *, allow: Sequence[str], expires_at: str | None, dry_run: bool = False
) -> KeyChange:
    """Add privileges to those of a key. `expires_at` is "" for never, and None for no change."""
    key = find_key(client, name)
    if key is None:
        raise ClientError(f"there is no access key {name}", remedy=f"see {advise_verb('access ls')}")
    body = {
        "Name": key["Name"],
        "PublicKey": key["PublicKey"],
        "Grant": {**key["Grant"], "Allow": [*key["Grant"]["Allow"], *allow]},
        "ExpiresAt": key["ExpiresAt"] if expires_at is None else expires_at,
    }
    answer = client.call("POST", KEYS, {"replace": True, "dry-run": dry_run, "updated-at": key["UpdatedAt"]}, body)
    return parse_answer(KeyChange, answer)


def remove_key(client: Client, name: str) -> None:
    """Remove a key, and end its connections."""
    client.delete(join_path(KEYS, name))


def check_logins(client: Client) -> list[ManagerLogin]:
    """Let each manager check its sshd."""
    return list(client.get("/swarm-agent/v1/access-logins"))


def list_findings(login: ManagerLogin) -> list[str]:
    """Return why keys cannot log in on a manager, and what it could not check."""
    problems = [f"keys cannot log in: {it}" for it in login.get("Problems", ())]
    return problems + [f"not checked: {it}" for it in login.get("Unchecked", ())]
