"""The API calls of the off-site copy. model/backup/offsite.py lists them."""

from __future__ import annotations

import asyncio
import time

from msgspec.structs import replace

from swarm_agent.backups.errors import BackupError
from swarm_agent.backups.key_rights import probe_rights
from swarm_agent.backups.offsite import probe
from swarm_agent.manager.backups import offsite, offsite_health
from swarm_agent.model.backup.backup_keys import read_keys
from swarm_agent.model.backup.backup_messages import Access
from swarm_agent.model.backup.backups import STATE
from swarm_agent.model.backup.offsite import (
    MAX_SECRET,
    NEEDS_PASSWORD,
    KeyRights,
    OffsiteChange,
    OffsiteRequest,
    Protection,
    SyncRequest,
    read_address,
)
from swarm_agent.model.errors import BadRequest, Conflict, refusing
from swarm_agent.model.objects import Cluster
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader
from swarm_agent.system.background import end

from . import state_password
from .context import Context
from .message import Response, json_response
from .objects import RNG

RIGHTS_SECONDS = 18.0  # the API answers within 20 seconds


class NeedsPassword(BadRequest):
    kind = NEEDS_PASSWORD


async def status(context: Context) -> Response:
    return json_response(offsite_health.build_status(await context.store.read(), time.time_ns()))


async def declare(context: Context) -> Response:
    """A setting is stored only if its repository works. So a mistyped key does not end the copies."""
    request, view = context.request.json(OffsiteRequest), await context.store.read()
    repository, known = _checked(request), offsite.get_setting(view)
    if not (password := state_password.choose(view, request.password)):
        raise NeedsPassword(
            "the off-site copy needs a password for the state backups; give a new one, or the one in the file "
            "swarm-state-CLUSTER.key if you have it"
        )
    access = Access(f"{repository}/{STATE}", password, request.keys.encode())
    is_same = known is not None and (known.repository, known.secret.strip()) == (repository, request.keys.strip())
    is_paused, was_append_only = known is not None and known.paused, known is not None and known.append_only
    if request.dry_run or is_paused:
        rights = KeyRights(summary=f"{'a paused copy' if is_paused else 'check mode'} writes nothing to the server")
        if not is_same:
            await _test(view, access, dry_run=request.dry_run)
    else:
        rights = await (_test_rights(access, RIGHTS_SECONDS) if is_same else _test_with_rights(view, access))
    if rights.protection in (Protection.UNTESTED, Protection.UNUSABLE):
        rights = replace(rights, append_only=was_append_only and (is_same or is_paused))
    if is_same and rights.append_only == was_append_only:
        return json_response(OffsiteChange(changed=False, rights=rights))

    def store(tx: Tx) -> None:
        if state_password.choose(tx, request.password) != password:
            raise Conflict("the state backups have changed meanwhile; try again")
        state_password.turn_on(tx, password)
        offsite.set_repository(tx, repository, request.keys, RNG, append_only=rights.append_only)

    if not request.dry_run:
        await context.store.update(store)
    return json_response(OffsiteChange(changed=True, rights=rights))


def _checked(request: OffsiteRequest) -> str:
    """The repository. Raises BadRequest."""
    if max(len(request.keys), len(request.password)) > MAX_SECRET:
        raise BadRequest(f"the keys and the password may each have at most {MAX_SECRET} characters")
    with refusing(kind=BadRequest):
        repository = read_address(request.repository)
    with refusing("the keys file is not valid: ", BadRequest):
        read_keys(repository, request.keys.encode())
    return repository


async def _test_with_rights(view: Reader, access: Access) -> KeyRights:
    """Test the repository and the rights of its keys, side by side to save time. Raises Conflict."""
    deadline = time.monotonic() + RIGHTS_SECONDS
    opening = asyncio.create_task(_test(view, access, dry_run=False))
    try:
        rights = await _test_rights(access, RIGHTS_SECONDS)
        if rights.protection is not Protection.UNUSABLE:
            await opening
    finally:
        await end(opening)
    if rights.protection is Protection.UNTESTED:  # restic may just have created the bucket or the folder
        rights = await _test_rights(access, deadline - time.monotonic())
    if rights.protection is Protection.UNUSABLE:
        remedy = "let the keys delete at least the files that match */locks/*"
        raise Conflict(f"{rights.summary}; nothing was changed in the cluster", remedy=remedy)
    return rights


async def _test_rights(access: Access, seconds: float) -> KeyRights:
    try:
        async with asyncio.timeout(seconds):
            return await asyncio.to_thread(probe_rights, access)
    except TimeoutError:
        return KeyRights(summary="the server was too slow; set the off-site copy again to repeat the test")


async def _test(view: Reader, access: Access, *, dry_run: bool) -> None:
    """Raises Conflict unless this cluster can use the repository."""
    known = offsite.get_setting(view)
    is_paused = known is not None and known.paused
    try:
        found = await probe(access, write=not dry_run and not is_paused)
    except BackupError as error:
        raise Conflict(f"{error}; nothing was changed in the cluster") from None
    if is_paused and not found:
        raise Conflict(
            f"{access.repository} has no state backups, but this cluster was restored and may need them",
            remedy="check the address, or run swarm offsite off first",
        )
    clusters = {it.series for it in found or ()}
    if clusters and view.all(Cluster)[0].id not in clusters:
        raise Conflict(
            f"{access.repository} has the state backups of cluster {min(clusters)}; "
            "use another path, or restore that cluster"
        )


async def turn_off(context: Context) -> Response:
    await context.store.update(lambda tx: offsite.disable_copy(tx, RNG))
    return json_response({})


async def sync(context: Context) -> Response:
    request = context.request.json(SyncRequest)
    await context.store.update(lambda tx: offsite.request_sync(tx, RNG, init=request.init, resume=request.resume))
    return json_response({})
