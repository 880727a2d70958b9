"""Creates, relabels and removes secrets and configs. The two differ in a few limits and in what the API shows."""

from __future__ import annotations

import base64
import hmac
import random
import re
import string
from typing import Any, TypeVar

from msgspec.structs import replace

from swarm_agent.access import previews
from swarm_agent.model import limits
from swarm_agent.model.errors import BadRequest, InvalidArgument, NotFound, UnknownError
from swarm_agent.model.ids import new_id
from swarm_agent.model.objects import Config, Secret, Service, Version
from swarm_agent.model.specs import ConfigSpec, SecretSpec
from swarm_agent.model.stack.deployments import KeptService, Retired
from swarm_agent.store.tx import Tx
from swarm_client.rules.label_rules import Place

from . import backup_plans, labels, notifications, routes, site_certificates, site_pages
from .capacity import check_room
from .lookup import find
from .names import validate_object_name

S = TypeVar("S", bound=Secret | Config)

_ALPHABET = frozenset((string.ascii_letters + string.digits + "+/").encode())
_BASE64 = re.compile(rb"(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?")
_LINE_BREAKS = b"\r\n"

_LIMITS: dict[type[Any], int] = {Secret: limits.SECRET_DATA.most + 1, Config: limits.CONFIG_DATA.most + 1}
"""Exclusive upper limits for the data size, in bytes."""


def create(tx: Tx, kind: type[S], spec: SecretSpec | ConfigSpec, rng: random.Random) -> S:
    """Raises InvalidArgument for name and size, BadRequest for data that is not base64, AlreadyExists."""
    validate_object_name(spec.name)
    if isinstance(spec, SecretSpec) and spec.driver is not None:
        if not spec.driver.name:
            raise InvalidArgument("secret driver must have a name")
        # Secret drivers are not supported. This is Swarm's error for a missing one.
        raise UnknownError(f'plugin "{spec.driver.name}" not found')
    data = _decode(spec.data)
    if not 0 < len(data) < _LIMITS[kind]:
        raise InvalidArgument(f"{kind.KIND} data must be larger than 0 and less than {_LIMITS[kind]} bytes")
    limits.check_spec(spec)
    labels.check_names(Place.SECRET, spec.labels)
    check_room(tx, kind)
    # Plain base64, as clients and nodes expect it.
    stored: Any = kind(id=new_id(rng), spec=replace(spec, data=base64.b64encode(data).decode()))  # type: ignore[arg-type]
    previews.check_write(tx, stored)
    return tx.create(stored)  # type: ignore[no-any-return]


def relabel(tx: Tx, kind: type[S], term: str, version: int, spec: Any) -> S:
    """Replace the labels; nothing else may change. Raises InvalidArgument, OutOfSequence, NotFound."""
    obj = find(tx, kind, term)
    changed_data = bool(spec.data) and not hmac.compare_digest(_decode(spec.data), _decode(obj.spec.data))
    if spec.name != obj.spec.name or changed_data:
        raise InvalidArgument("only updates to Labels are allowed")
    changed: Any = replace(obj, spec=replace(obj.spec, labels=spec.labels), version=Version(index=version))
    limits.check_spec(changed.spec, obj.spec)
    labels.check_names(Place.SECRET, spec.labels, obj.spec.labels)
    previews.check_write(tx, changed, obj)
    return tx.update(changed)  # type: ignore[no-any-return]


def remove(tx: Tx, kind: type[S], term: str) -> None:
    """Raises InvalidArgument while a service refers to it, NotFound."""
    obj = find(tx, kind, term)
    users = [service.spec.name for service in tx.all(Service) if obj.id in _references(kind, service)]
    if users:
        noun = "services" if len(users) > 1 else "service"
        raise InvalidArgument(f"{kind.KIND} '{obj.spec.name}' is in use by the following {noun}: {', '.join(users)}")
    if isinstance(obj, Secret):
        routes.check_unused(tx, obj)
        notifications.check_unused(tx, obj)
        site_certificates.check_unused(tx, obj)
        backup_plans.check_unused(tx, obj)
    else:
        site_pages.check_unused(tx, obj)
    tx.delete(kind, obj.id)
    if tx.find(KeptService, blob_id=obj.id):
        held: dict[str, Any] = {kind.KIND: obj}
        tx.create(Retired(id=obj.id, **held))


def revive(tx: Tx, id_: str, name: str) -> None:
    """Bring a retired secret or config back under this name. Raises NotFound, InvalidArgument, AlreadyExists."""
    validate_object_name(name)
    if (retired := tx.get(Retired, id_)) is None:
        raise NotFound(f"no deployment in the history has a removed secret or config {id_}")
    obj: Any = retired.secret or retired.config
    check_room(tx, type(obj))
    revived = replace(obj, spec=replace(obj.spec, name=name))
    previews.check_write(tx, revived)
    tx.delete(Retired, id_)
    tx.create(revived)


def _references(kind: type[Any], service: Service) -> set[str]:
    container = service.spec.task_template.container
    if kind is Secret:
        return {ref.secret_id for ref in container.secrets}
    return {ref.config_id for ref in container.configs}


def _decode(data: str) -> bytes:
    """Decode base64 as Go does: standard alphabet, padded, with line breaks allowed anywhere."""
    text = data.encode(errors="surrogatepass")
    plain = text.translate(None, _LINE_BREAKS)
    if _BASE64.fullmatch(plain) is None:
        raise BadRequest(f"invalid JSON: illegal base64 data at input byte {_illegal_byte(text)}")
    return base64.b64decode(plain)


def _illegal_byte(text: bytes) -> int:
    """The offset that Go reports for invalid base64."""
    count = 0  # characters since the last whole group of four
    for at, character in enumerate(text):
        if character in _LINE_BREAKS:
            continue
        if character in _ALPHABET:
            count = (count + 1) % 4
            continue
        if character != ord("=") or count < 2:
            return at
        rest = [offset for offset in range(at + 1, len(text)) if text[offset] not in _LINE_BREAKS]
        if count == 3:
            return rest[0]  # data after the padding
        if not rest:
            return len(text)  # the second "=" is missing
        return rest[0] - 1 if text[rest[0]] != ord("=") else rest[1]
    return len(text) - count
