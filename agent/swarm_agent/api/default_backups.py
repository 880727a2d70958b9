"""The API calls of default backups. model/backup/default_backups.py lists them."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from swarm_agent.access import previews
from swarm_agent.manager.backups.cluster_state import MIN_SECRET
from swarm_agent.manager.control import backup_plans, default_plans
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
from swarm_agent.model.objects import Cluster, Secret
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader
from swarm_client.rules.keep_rules import describe_keep

from . import state_password
from .context import Context
from .message import Response, json_response

PASSWORD_SECRET = "swarm-backup-password"


class NeedsDefaultPassword(BadRequest):
    kind = NEEDS_PASSWORD


async def report(context: Context) -> Response:
    view = await context.store.read()
    return json_response(_make_report(view, _read_setting(view)))


async def declare(context: Context) -> Response:
    request = context.request.json(DefaultBackupsRequest)
    if request.dry_run:
        await context.store.read()
        return json_response(_turn_on(context.store.draft(), request))
    return json_response(await context.store.update(lambda tx: _turn_on(tx, request)))


async def turn_off(context: Context) -> Response:
    def store(tx: Tx) -> None:
        if (setting := tx.get(DefaultBackups, DefaultBackups.ID)) is None:
            tx.create(DefaultBackups(id=DefaultBackups.ID))
        elif setting.is_on:
            tx.update(replace(setting, is_on=False))

    await context.store.update(store)
    return json_response({})


def _read_setting(view: Reader) -> DefaultBackups:
    return view.get(DefaultBackups, DefaultBackups.ID) or DefaultBackups(id=DefaultBackups.ID)


def _is_new_cluster(view: Reader) -> bool:
    return not view.all(DefaultBackups) and any(cluster.starts_with_backups for cluster in view.all(Cluster))


def _make_report(view: Reader, setting: DefaultBackups) -> DefaultBackupsReport:
    return replace(
        _describe(view, setting),
        is_undecided=not view.all(DefaultBackups),
        is_new_cluster=_is_new_cluster(view),
        lacks_state_backups=view.get(BackupState, STATE) is None,
    )


def _turn_on(tx: Tx, request: DefaultBackupsRequest) -> DefaultBackupsReport:
    """Raises BadRequest and Conflict."""
    before = _read_setting(tx)
    first_zone = request.first_zone if _is_new_cluster(tx) and _is_zone(request.first_zone) else ""
    zone = request.zone or first_zone or before.zone
    if not _is_zone(zone):
        raise BadRequest(f"{zone[:80]!r} is not a time zone; write e.g. Europe/Berlin")
    secret = _store_password(tx, before, request.password.strip().encode())
    setting = replace(before, is_on=True, keep=request.keep or before.keep, zone=zone, password_secret=secret)
    with refusing(kind=BadRequest):
        backup_labels.read_plan(default_plans.complete_labels(setting, {}, ""))
    if changed := setting != before:
        tx.update(setting) if before.version.index else tx.create(setting)
    if request.state_password.strip():
        password = state_password.choose(tx, request.state_password)
        changed |= state_password.turn_on(tx, password, is_generated=request.state_password_is_generated)
    return replace(_make_report(tx, setting), changed=changed)


def _is_zone(name: str) -> bool:
    labels = default_plans.complete_labels(DefaultBackups(password_secret="-", zone=name), {}, "")
    return len(name.split()) == 1 and backup_labels.plan_of(labels) is not None


def _store_password(tx: Tx, before: DefaultBackups, password: bytes) -> str:
    """Return the name of the secret."""
    present = tx.by_name(Secret, before.password_secret) if before.password_secret else None
    if present is not None and (not password or state_password.holds(tx, present.spec.name, password)):
        return present.spec.name
    if not password:
        raise NeedsDefaultPassword("default backups need a password")
    if present is not None and any(_depends_on(state, present.spec.name) for state in tx.all(BackupState)):
        raise Conflict(
            f"the default backups have another password, which is in secret {present.spec.name}",
            remedy="give that password, or none",
        )
    if len(password) < MIN_SECRET:
        raise BadRequest(f"the password of the default backups must have at least {MIN_SECRET} bytes")
    state = tx.get(BackupState, STATE)
    if state is not None and state_password.holds(tx, state.plan.password_secret, password):
        raise BadRequest("that is the password of the state backups, which workers must not get; choose another")
    return state_password.store_secret(tx, PASSWORD_SECRET, password)


def _depends_on(state: BackupState, secret: str) -> bool:
    """A first backup creates its repository, also if it then fails."""
    has_begun = state.job is not None or bool(state.copies)
    return secret in state.passwords or (has_begun and state.plan.password_secret == secret)


def _describe_folders(view: Reader, setting: DefaultBackups) -> Iterator[DefaultVolume]:
    for name, use in sorted(backup_plans.list_folders(view, setting).items()):
        if use.folder is not None and use.plan.password_secret == setting.password_secret:
            state = view.get(BackupState, use.folder.id)
            size = state.last.size if state is not None and state.last is not None else -1
            note = use.folder.path or "a volume that is not managed"
            yield DefaultVolume(name, use.folder.hostname, size, use.plan.schedule, note)


def _describe(view: Reader, setting: DefaultBackups) -> DefaultBackupsReport:
    own = backup_plans.list_labelled(view)
    planned = replace(setting, password_secret=setting.password_secret or "-")
    covered = backup_plans.list_defaults(view, planned, own)
    volumes = list(_describe_folders(view, planned))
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
