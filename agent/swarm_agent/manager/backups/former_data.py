"""An adoption that takes a volume back to its former data, as the undo of a restore does."""

from __future__ import annotations

import random

from msgspec.structs import replace

from swarm_agent.manager.volumes import commands, records
from swarm_agent.model.backup.backups import BackupState, Snapshot
from swarm_agent.model.errors import Conflict
from swarm_agent.model.volume.volume_api import AdoptRequest
from swarm_agent.model.volume.volume_messages import DataOrigin
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader

from . import offsite, sets, steps


def adopt_volume(tx: Tx, name: str, request: AdoptRequest, rng: random.Random) -> Volume:
    """Adopt data. If the volume had it before, make its newest backup the default again. Raises ClusterError."""
    before = records.by_name(tx, name)
    volume = commands.adopt(tx, name, request, rng)
    state, generation = tx.get(BackupState, volume.id), _find_former_generation(tx, volume)
    if before is None or state is None or volume.generation == before.generation or not generation:
        return volume
    if generation < before.generation and not request.allow_mix and not records.data_is_lost(tx, before):
        _refuse_mix(tx, volume)
    if (last := _choose_last(tx, state, volume, generation)) not in (None, state.last):
        tx.update(steps.request_state_backup(tx, replace(state, last=last)))
    return volume


def _find_former_generation(view: Reader, volume: Volume) -> int:
    """Return the generation in which the volume had the arriving data; 0 if that is new, as in an import."""
    if volume.origin is DataOrigin.ADOPT:
        marker = records.marker_of(records.found_on(view, volume.node_id, volume.name), volume)
        return marker.generation if marker is not None else 0
    copies = records.report_of(view, volume.node_id).set_aside
    return next((it.generation for it in copies if (it.id, it.volume_id) == (volume.copy_id, volume.id)), 0)


def _refuse_mix(view: Reader, volume: Volume) -> None:
    partners = [partner.name for _, partner in sets.list_partners(view, volume)]
    if services := sets.list_active_services(view, volume.name, partners):
        raise Conflict(
            f"{volume.name} would get its former data, but {', '.join(partners)}, which is backed up with it, "
            f"would have "
            f"data of another time. Service {', '.join(services)} would run on that mix, so nothing was changed. "
            "Stop the service, adopt the copy of each volume, and start it again. Or add --allow-mix"
        )


def _choose_last(view: Reader, state: BackupState, volume: Volume, generation: int) -> Snapshot | None:
    """Return the backup that was the default at the end of `generation`, numbered so that it is the default now."""
    if state.last is None:
        return None
    listed = [*state.snapshots, *offsite.list_snapshots(view, state)]
    own = [state.last, *(it for it in listed if it.series == state.series)]
    if state.restored_generation > volume.emptied:
        own += [replace(it, generation=state.restored_generation) for it in listed if it.job == state.restored_from]
    if generation < volume.emptied:
        own += [it for it in listed if it.series.startswith(volume.id)]
    earlier = [it for it in own if it.generation <= generation]
    if (last := max(earlier, key=lambda it: (it.generation, it.order), default=None)) is None:
        return None
    is_outranked = any(it.series == state.series and it.generation > generation for it in listed)
    return replace(last, series=state.series, generation=volume.generation if is_outranked else last.generation)
