"""Reads and changes the variables that the cluster keeps for a stack. `swarm env` and swarm_env share this."""

from __future__ import annotations

import base64
import hashlib
import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from ..api.answers import Json
from ..api.client import Client
from ..api.errors import ApiError, ClientError
from ..api.schema import Variable

PATH = "/swarm-agent/v1/variables"
_SHORTEST = 6  # characters; many variables share a value such as "false" by chance


@dataclass(frozen=True)
class Stored:
    """A stored variable. `files` are the env files that it was imported from, relative to the project's folder."""

    value: str = field(repr=False)
    files: Sequence[str] = ()


Variables = Mapping[str, Stored]


def _read_list(client: Client, path: str) -> list[Variable]:
    return list(client.get(path))


def list_variables(client: Client, stack: str = "") -> list[Variable]:
    """Return the variables of a stack, or of all stacks, without their values."""
    return _read_list(client, f"{PATH}/{stack}" if stack else PATH)


def read_variables(client: Client, stack: str) -> dict[str, Stored]:
    """Return a stack's variables by name."""
    return {it["Name"]: Stored(it["Data"], it["Files"]) for it in _read_list(client, f"{PATH}/{stack}/values")}


class VariablesChanged(ClientError):
    """A deployment's files were read with other variables than the cluster has now."""


def digest_variables(variables: Variables) -> str:
    """Return a digest of all names, values and files."""
    entries = sorted((name, it.value, list(it.files)) for name, it in variables.items())
    return hashlib.sha256(json.dumps(entries).encode()).hexdigest()


@dataclass(frozen=True)
class Changes:
    """Planned changes of variables. `emptied` and `contested` need the user's consent."""

    written: dict[str, Stored] = field(default_factory=dict)
    added: Sequence[str] = ()
    removed: Sequence[str] = ()
    emptied: Sequence[str] = ()
    contested: Sequence[str] = ()  # another file has given them another value
    warnings: Sequence[str] = ()

    def require_consent(self, allow_empty: bool, force: bool) -> None:
        """Raise ClientError if a change needs an option that the user has not given."""
        refusals = []
        if self.emptied and not allow_empty:
            refusals.append(
                f"{', '.join(self.emptied)} would become empty. If you mean that, use --allow-empty (allow_empty in "
                f"Ansible)."
            )
        if self.contested and not force:
            refusals.append(
                f"{', '.join(self.contested)} was imported from another file with a different value, "
                f"and a stack has one value for each "
                f"name. Rename the variable in one file, or replace the value with --force (force in Ansible)."
            )
        if refusals:
            raise ClientError("\n".join([*refusals, "nothing was changed"]))


def plan_changes(present: Variables, wanted: Variables, removed: Iterable[str] = ()) -> Changes:
    """Return the changes that store `wanted` and delete `removed`. A variable keeps its earlier files. No I/O."""
    written, emptied, contested = {}, [], []
    for name, new in sorted(wanted.items()):
        old = present.get(name)
        if old is None:
            written[name] = new
            continue
        files = sorted({*old.files, *new.files})
        if (new.value, files) != (old.value, sorted(old.files)):
            written[name] = Stored(new.value, files)
        if old.value.strip() and not new.value.strip():
            emptied.append(name)
        if new.value != old.value and new.files and set(old.files) - set(new.files):
            contested.append(name)
    added = [name for name in written if name not in present]
    gone = sorted(present.keys() & set(removed))
    future = {name: it for name, it in {**present, **written}.items() if name not in gone}
    return Changes(written, added, gone, emptied, contested, list(_warn_of_stale_values(present, future)))


def _warn_of_stale_values(present: Variables, future: Variables) -> Iterator[str]:
    """Yield a warning if another variable still contains a changed value, such as a password in a URL.

    Variables inside a stored value are expanded only once, at import."""
    for name, old in present.items():
        if len(old.value) < _SHORTEST or future.get(name, old).value == old.value:
            continue
        if others := sorted(other for other, it in future.items() if other != name and old.value in it.value):
            yield (
                f"the former value of {name} is still in {', '.join(others)}; "
                f"update these variables too if they need the new value"
            )


def apply_changes(client: Client, stack: str, changes: Changes, user: str, dry_run: bool = False) -> None:
    """Make all changes or none. With `dry_run`, the cluster only checks them. Raises ClientError."""
    if not changes.written and not changes.removed:
        return
    for name, variable in changes.written.items():
        if any("\ud800" <= letter <= "\udfff" for letter in name + variable.value):  # how Python keeps such bytes
            raise ClientError(f"the value of {name} is not UTF-8; encode it with base64, or use a secret's file")
    values = {name: {"Data": it.value, "Files": list(it.files)} for name, it in changes.written.items()}
    try:
        client.post(f"{PATH}/{stack}", {"Set": values, "Remove": changes.removed, "User": user, "DryRun": dry_run})
    except ApiError as error:
        raise ClientError(error.reason) from None


def encode_option(value: Json) -> str:
    """Encode a value as one string for a module's no_log option, so that Ansible does not mask each word of it."""
    return base64.b64encode(json.dumps(value).encode()).decode()


def decode_option(text: str) -> Json:
    """Decode the value of a module's no_log option."""
    return dict(json.loads(base64.b64decode(text)))
