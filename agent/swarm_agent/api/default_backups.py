"""The API calls of default backups. model/backup/default_backups.py lists them."""

from __future__ import annotations

import base64
import hmac

from msgspec.structs import replace

from swarm_agent.access import previews
from swarm_agent.manager.backups.cluster_state import MIN_SECRET
from swarm_agent.manager.control import backup_plans, default_plans, secrets
from swarm_agent.manager.volumes import listing
from swarm_agent.model.backup import backup_labels
from swarm_agent.model.backup.backups import STATE, BackupState
from swarm_agent.model.backup.default_backups import (
    DefaultBackups,
    DefaultBackupsReport,
    DefaultBackupsRequest,
    DefaultVolume,
)
from swarm_agent.model.backup.offsite import NEEDS_PASSWORD
from swarm_agent.model.errors import BadRequest, Conflict, refusing
from swarm_agent.model.ids import new_id
from swarm_agent.model.objects import Secret
from swarm_agent.model.specs import SecretSpec
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader
from swarm_client.rules.keep_rules import describe_keep

from .context import Context
from .message import Response, json_response
from .objects import RNG

PASSWORD_SECRET = "swarm-backup-password"


class NeedsDefaultPassword(BadRequest):
    kind = NEEDS_PASSWORD


async def report(context: Context) -> Response:
    view = await context.store.read()
    return json_response(_describe(view, _read_setting(view)))


async def declare(context: Context) -> Response:
    request = context.request.json(DefaultBackupsRequest)
    if request.dry_run:
        await context.store.read()
        return json_response(_turn_on(context.store.draft(), request))
    return json_response(await context.store.update(lambda tx: _turn_on(tx, request)))


async def turn_off(context: Context) -> Response:
    def store(tx: Tx) -> None:
        if (setting := default_plans.find_setting(tx)) is not None:
            tx.update(replace(setting, is_on=False))

    await context.store.update(store)
    return json_response({})


def _read_setting(view: Reader) -> DefaultBackups:
    return view.get(DefaultBackups, DefaultBackups.ID) or DefaultBackups(id=DefaultBackups.ID)


def _turn_on(tx: Tx, request: DefaultBackupsRequest) -> DefaultBackupsReport:
    """Raises BadRequest and Conflict."""
    before = _read_setting(tx)
    setting = replace(before, is_on=True, keep=request.keep or before.keep, zone=request.zone or before.zone)
    timed = default_plans.complete_labels(replace(before, password_secret="-", zone=setting.zone), {}, "")
    if len(setting.zone.split()) != 1 or backup_labels.plan_of(timed) is None:
        raise BadRequest(f"{setting.zone[:80]!r} is not a time zone; write e.g. Europe/Berlin")
    setting = replace(setting, password_secret=_store_password(tx, before, request.password.strip().encode()))
    with refusing(kind=BadRequest):
        backup_labels.read_plan(default_plans.complete_labels(setting, {}, ""))
    if setting != before:
        tx.update(setting) if before.version.index else tx.create(setting)
    return replace(_describe(tx, setting), changed=setting != before)


def _store_password(tx: Tx, before: DefaultBackups, password: bytes) -> str:
    """Return the name of the secret."""
    present = tx.by_name(Secret, before.password_secret) if before.password_secret else None
    if present is not None and (not password or _holds(present, password)):
        return present.spec.name
    if not password:
        raise NeedsDefaultPassword("default backups need a password")
    if present is not None and any(present.spec.name in it.passwords for it in tx.all(BackupState)):
        raise Conflict(
            f"the default backups have another password, which is in secret {present.spec.name}",
            remedy="give that password, or none",
        )
    if len(password) < MIN_SECRET:
        raise BadRequest(f"the password of the default backups must have at least {MIN_SECRET} bytes")
    state = tx.get(BackupState, STATE)
    if state and (of_state := tx.by_name(Secret, state.plan.password_secret)) and _holds(of_state, password):
        raise BadRequest("that is the password of the state backups, which workers must not get; choose another")
    name = f"{PASSWORD_SECRET}-{new_id(RNG)[:6]}" if tx.by_name(Secret, PASSWORD_SECRET) else PASSWORD_SECRET
    secrets.create(tx, Secret, SecretSpec(name=name, data=base64.b64encode(password).decode()), RNG)
    return name


def _holds(secret: Secret, password: bytes) -> bool:
    return hmac.compare_digest(base64.b64decode(secret.spec.data).strip(), password)


def _describe(view: Reader, setting: DefaultBackups) -> DefaultBackupsReport:
    own, volumes = backup_plans.list_labelled(view), []
    covered = backup_plans.list_defaults(view, replace(setting, password_secret=setting.password_secret or "-"), own)
    for info in listing.listing(view):
        volume, use = view.get(Volume, info.id), covered.get(info.name)
        if info.name in own or volume is None or previews.find_owner(view, volume):
            continue
        notes = [] if use else ["the labels of its service leave it out" if info.services else "no service uses it"]
        if use and use.plan.password_secret not in (setting.password_secret, "-"):
            notes.append(f"it keeps the password of its earlier backups, in secret {use.plan.password_secret}")
        if use and not use.plan.has_default_keep:
            notes.append(f"it keeps {describe_keep(use.plan.keep)}")
        volumes.append(
            DefaultVolume(info.name, info.hostname, info.size, use.plan.schedule if use else "", "; ".join(notes))
        )
    return DefaultBackupsReport(setting.is_on, setting.password_secret, setting.keep, setting.zone, volumes)
