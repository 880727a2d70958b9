"""Manages secrets and configs, whose content is immutable.

The API cannot change content and never returns a secret's content. This has two consequences:

* A label stores a slow, salted hash of a secret's content. An attacker who can list secrets needs as long to guess the
  content as to crack a password. community.docker stores a hash of its own. A manager compares a secret with neither,
  and only `force` replaces it.
* New content needs a new object. Without `versioned`, an unused object is replaced, and a change to a used one is
  refused. With `versioned`, objects are named NAME_v1, NAME_v2, … and the newest holds the declared content. Services
  switch to it one by one, and old versions are removed once they are unused.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import re
import secrets
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from ..api.answers import Json
from ..api.client import Client, by_name
from ..api.errors import ApiError, ClientError
from ..api.parts import labels_of
from ..rules.route_labels import split_label
from ..rules.values import texts
from .patch import describe_leftovers, read
from .predictions import predict_refusals, predict_removal

CONTENT_LABEL = "swarm.cluster.content"
PEER_CONTENT_LABEL = "ansible_key"  # community.docker's SHA-224 of the content
VERSION_LABEL = "ansible_version"  # as in community.docker; tells a version from a name that only looks like one
NAMESPACE = "com.docker.stack.namespace"
ROUNDS = 100_000
LARGEST = {"secret": 500 * 1024 - 1, "config": 1000 * 1024 - 1}
BACKUP_PASSWORD = "swarm.backup.password"
SECRET_LABELS = ("swarm.http.certificate", "swarm.http.basic_auth", BACKUP_PASSWORD, "swarm.backup.keys")
"""The labels of a service that name secrets, separated by commas."""
CONFIG_LABELS = ("swarm.http.error_page",)
SAME, DIFFERENT, UNKNOWN = "same", "different", "unknown"


def list_naming_labels(kind, labels):
    """Return the labels that name a "secret" or a "config", also those of further routes."""
    naming = SECRET_LABELS if kind == "secret" else CONFIG_LABELS
    return [name for name in labels if split_label(name)[1] in naming]


def fingerprint(data, salt=""):
    """Return the value of the content label: a salt and a slow hash of `data`."""
    salt = salt or secrets.token_hex(8)
    digest = hashlib.pbkdf2_hmac("sha256", data, bytes.fromhex(salt), ROUNDS).hex()
    return f"{salt}:{digest}"


def compare(kind, found, data):
    """Compare an API object's content with `data`. Returns SAME, DIFFERENT or UNKNOWN."""
    if kind == "config":
        return SAME if base64.b64decode(read(found, "Spec.Data") or "") == data else DIFFERENT
    label = (read(found, "Spec.Labels") or {}).get(CONTENT_LABEL, "")
    if not label and (digest := _select_records(found).get(PEER_CONTENT_LABEL)):
        return SAME if hmac.compare_digest(hashlib.sha224(data).hexdigest(), digest) else DIFFERENT
    if not re.fullmatch(r"[0-9a-f]{16}:[0-9a-f]{64}", label):
        return UNKNOWN
    return SAME if hmac.compare_digest(fingerprint(data, label.partition(":")[0]), label) else DIFFERENT


def has_fingerprint(secret: Any) -> bool:
    return CONTENT_LABEL in labels_of(secret)


def has_content(client: Client, secret: Any, data: bytes) -> bool:
    """Ask a manager whether a secret has this content. Raises ClientError.

    An update refuses other content before it checks the version. This one names a past version, so it never writes."""
    spec = {**secret["Spec"], "Data": base64.b64encode(data).decode()}
    try:
        client.post(f"/secrets/{secret['ID']}/update", spec, version=secret["Version"]["Index"] - 1)
    except ApiError as error:
        if error.status == 400:
            return False
        if not error.conflict:
            raise
    return True


def _select_records(found: Json) -> dict[str, str]:
    """Return the labels that record an object's content and version. With other values, they are the user's."""
    number = (read(found, "Spec.Name") or "").rpartition("_v")[2]
    forms = {CONTENT_LABEL: ".*", PEER_CONTENT_LABEL: "[0-9a-f]{56}", VERSION_LABEL: re.escape(number)}
    return {key: value for key, value in labels_of(found).items() if key in forms and re.fullmatch(forms[key], value)}


def own_labels(found):
    """The user's labels, without the records of content and version."""
    records = _select_records(found)
    return {key: value for key, value in labels_of(found).items() if key not in records}


def make_exclusive(name: str, stack: str) -> str:
    """Return STACK._KEY for STACK_KEY. No project's name has a dot, so that form fits only one stack."""
    return f"{stack}.{name.removeprefix(stack)}"


def strip_version(name: str) -> str:
    """Return the name that all versions of a secret or config share, also those in the exclusive form."""
    return re.sub(r"_v[0-9]+$", "", re.sub(r"^([^.]+)\._", r"\1_", name))


def versions(name, objects, stack=""):
    """[(number, object)] of NAME_v1, NAME_v2, … in order. With `stack`, its exclusive form of the name counts too."""
    stems = [name, make_exclusive(name, stack)] if stack and name.startswith(f"{stack}_") else [name]
    pattern = re.compile(f"(?:{'|'.join(map(re.escape, stems))})_v([1-9][0-9]*)")
    found = [(pattern.fullmatch(item["Spec"]["Name"]), item) for item in objects]
    return sorted(((int(match.group(1)), item) for match, item in found if match), key=lambda pair: pair[0])


def resolve_name(name: str, objects: Mapping[str, Json]) -> str:
    """Return the name of the newest version of `name`, or `name` itself. `objects` are by name.

    A stack's versions do not count, or the stack `db` could replace everyone's `db_password`. An object with the plain
    name gives way only to a version that was declared as one, and later."""
    shared = [item for _number, item in versions(name, objects.values()) if NAMESPACE not in labels_of(item)]
    if plain := objects.get(name):
        shared = [it for it in shared if VERSION_LABEL in _select_records(it) and it["CreatedAt"] > plain["CreatedAt"]]
    return str(shared[-1]["Spec"]["Name"]) if shared else name


def users_of(kind, item, services):
    """Names of the services that mount the secret or config, or whose labels name it."""
    word = kind.capitalize()
    mounting = {
        service["Spec"]["Name"]
        for service in services
        for entry in read(service, f"Spec.TaskTemplate.ContainerSpec.{word}s") or []
        if entry.get(f"{word}ID") == item["ID"]
    }
    naming = {it["Spec"]["Name"] for it in services if item["Spec"]["Name"] in _named_by(kind, it)}
    return sorted(mounting | naming)


def _named_by(kind, service):
    labels = read(service, "Spec.Labels") or {}
    return [name.strip() for label in list_naming_labels(kind, labels) for name in labels[label].split(",")]


@dataclass(frozen=True)
class Wanted:
    """A declared secret or config: name, content, labels (None keeps them), and how to handle changed content."""

    name: str
    data: bytes
    labels: dict | None = None
    versioned: bool = False
    force: bool = False
    templating: str = ""
    exact: bool | None = False  # None warns about what True would change


def create_request(kind, name, wanted):
    """The body that creates a secret or config under this name."""
    labels = {**texts(wanted.labels or {}), **({CONTENT_LABEL: fingerprint(wanted.data)} if kind == "secret" else {})}
    if wanted.versioned:
        labels.setdefault(VERSION_LABEL, name.rpartition("_v")[2])
    body = {"Name": name, "Labels": labels, "Data": base64.b64encode(wanted.data).decode()}
    return {**body, "Templating": {"Name": wanted.templating}} if wanted.templating else body


def relabelled(found, labels):
    """An object's spec with these labels of the user."""
    kept = {key: value for key, value in _select_records(found).items() if key == CONTENT_LABEL or key not in labels}
    return {**found["Spec"], "Labels": {**texts(labels), **kept}}


def shown_content(kind, data):
    """Format content for the diff: a config's text, or a placeholder for a secret."""
    if kind == "secret":
        return "(secret)"
    try:
        return data.decode()
    except UnicodeDecodeError:
        return f"({len(data)} bytes, SHA-256 {hashlib.sha256(data).hexdigest()[:16]}…)"


def shown_stored(kind, found):
    """Format an API object's content for the diff."""
    if kind == "secret":
        return "(another secret)"
    return shown_content(kind, base64.b64decode(read(found, "Spec.Data") or ""))


def _list_leftovers(found: Json, wanted: Wanted) -> list[str]:
    differs = {
        "labels": wanted.labels is None and bool(own_labels(found)),
        "template": (read(found, "Spec.Templating.Name") or "") != wanted.templating,
    }
    return [option for option, is_left in differs.items() if is_left]


class Blobs:
    """The secrets or configs of a cluster. `declaration` records the changes."""

    def __init__(self, declaration, kind):
        self.declaration = declaration
        self.kind = kind
        self.path = f"/{kind}s"

    def listed(self):
        """All objects of the kind."""
        return self.declaration.ask(self.path, [])

    def present(self, wanted):
        """Create or update the object. Returns the name that services must use for this content."""
        if not 1 <= len(wanted.data) <= LARGEST[self.kind]:
            raise ClientError(
                f"{self.kind} {wanted.name} has {len(wanted.data)} bytes, but must have 1 to {LARGEST[self.kind]}"
            )
        objects = self.declaration.ask(self.path, [], filters=by_name(wanted.name))
        if wanted.versioned:
            found = versions(wanted.name, objects)
            number, newest = found[-1] if found else (0, None)
            name, following = f"{wanted.name}_v{max(number, 1)}", f"{wanted.name}_v{number + 1}"
        else:
            newest = next((item for item in objects if item["Spec"]["Name"] == wanted.name), None)
            name = following = wanted.name
        if newest is None:
            self._create(following, wanted, "created")
            return following
        left = _list_leftovers(newest, wanted)
        state = compare(self.kind, newest, wanted.data)
        if state == SAME and wanted.exact and "template" in left:
            state = DIFFERENT
        meant = resolve_name(wanted.name, {item["Spec"]["Name"]: item for item in objects})
        is_shared_version = VERSION_LABEL in _select_records(newest) and NAMESPACE not in labels_of(newest)
        if wanted.versioned and is_shared_version and meant == wanted.name:
            state = DIFFERENT  # only a later version takes the name back from the plain object
        if not wanted.versioned and state == SAME and meant != name:
            raise ClientError(
                f"services that name {self.kind} {name} get the newer {meant}, and not this content. "
                f"Set versioned: true, or remove the versions."
            )
        if state == UNKNOWN and not wanted.force and not has_content(self.declaration.client, newest, wanted.data):
            raise ClientError(
                f"secret {name} has other content, and this module did not create it. Set force: true to replace it."
            )
        if state == DIFFERENT or (state == UNKNOWN and wanted.force):
            if not wanted.versioned:
                self._remove_for_replacement(newest)
            elif self.declaration.check:
                self._warn_of_updates(newest, following)
            self._create(following, wanted, "created" if wanted.versioned else "replaced")
            return following
        if left and wanted.exact is None:
            self.declaration.warnings.append(describe_leftovers(f"{self.kind} {name}", left))
        self._relabel(newest, (wanted.labels or {}) if wanted.exact else wanted.labels)
        return name

    def absent(self, name, versioned=False):
        """Remove the object or, with `versioned`, all its versions."""
        objects = self.listed()
        numbered = [item for _number, item in versions(name, objects)]
        plain = [item for item in objects if item["Spec"]["Name"] == name]
        gone, others = (self._select_own(numbered), plain) if versioned else (plain, numbered)
        if others:
            self._warn_of_kept(others, f"state: absent removes that only with versioned: {str(not versioned).lower()}")
        for item in gone:
            self._remove(item)

    def prune(self, name, keep):
        """Remove unused versions, except the newest `keep` + 1."""
        old = [item for _number, item in versions(name, self.listed())][: -(keep + 1)]
        services = self.declaration.ask("/services", []) if old else []
        for item in self._select_own([it for it in old if not users_of(self.kind, it, services)]):
            self._remove(item)

    def _select_own(self, numbered: list[Json]) -> list[Json]:
        """Return the versions that a module has created for no stack, and warn about the others."""
        own = [item for item in numbered if _select_records(item) and NAMESPACE not in labels_of(item)]
        if others := [item for item in numbered if item not in own]:
            self._warn_of_kept(others, "someone else may have created that. To remove one, give its full name")
        return own

    def _warn_of_kept(self, kept: list[Json], reason: str) -> None:
        self.declaration.warnings.append(f"kept {self.kind} {', '.join(it['Spec']['Name'] for it in kept)}: {reason}.")

    def _warn_of_updates(self, old: Json, new_name: str) -> None:
        if users := users_of(self.kind, old, self.declaration.ask("/services", [])):
            self.declaration.warnings.append(
                f"check mode does not create {self.kind} {new_name}, so it may not show an update of {', '.join(users)}"
            )

    def _create(self, name, wanted, verb):
        labels = texts(wanted.labels or {})
        shown = {f"{self.kind} {name}": {"labels": dict(labels), "content": shown_content(self.kind, wanted.data)}}
        self.declaration.note(f"{verb} {self.kind} {name}", {}, shown)
        client, request = self.declaration.client, create_request(self.kind, name, wanted)
        if not self.declaration.check:
            client.post(f"{self.path}/create", request)
        elif verb == "created":  # the object that is replaced still has the name
            self.declaration.warnings += predict_refusals(client, {self.kind.capitalize(): request})

    def _remove_for_replacement(self, found):
        name = found["Spec"]["Name"]
        users = users_of(self.kind, found, self.declaration.ask("/services", []))
        if users:
            raise ClientError(
                f"{self.kind} {name} has different content and is in use by {', '.join(users)}. The content of a "
                f"{self.kind} cannot change. Set versioned: true, or use another name."
            )
        self.declaration.before.update(
            {f"{self.kind} {name}": {"labels": own_labels(found), "content": shown_stored(self.kind, found)}}
        )
        if not self.declaration.check:
            self.declaration.client.delete(f"{self.path}/{found['ID']}")

    def _relabel(self, found, labels):
        before = own_labels(found)
        if labels is None or texts(labels) == before:
            return
        name = found["Spec"]["Name"]
        self.declaration.note(
            f"set labels of {self.kind} {name}", {f"{self.kind} {name}": {"labels": before}},
            {f"{self.kind} {name}": {"labels": texts(labels)}},
        )  # fmt: skip
        if self.declaration.check:
            return
        spec = relabelled(found, labels)
        self.declaration.client.post(f"{self.path}/{found['ID']}/update", spec, version=found["Version"]["Index"])

    def _remove(self, found):
        name = found["Spec"]["Name"]
        self.declaration.note(
            f"removed {self.kind} {name}", {f"{self.kind} {name}": "present"}, {f"{self.kind} {name}": None}
        )
        if self.declaration.check:
            users = users_of(self.kind, found, self.declaration.ask("/services", []))
            self.declaration.warnings += predict_removal(f"{self.kind} {name}", users)
        else:
            self.declaration.client.delete(f"{self.path}/{found['ID']}")
