"""The managers' metrics of volumes, backups, routes and certificates. Every manager reads them from its own store."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from swarm_agent.manager.backups.health import assess_backups
from swarm_agent.manager.images.locations import missing_images
from swarm_agent.manager.routes.status import route_list
from swarm_agent.manager.volumes.listing import listing
from swarm_agent.manager.volumes.unmanaged import warnings_of
from swarm_agent.model.host.disks import disk_is_short
from swarm_agent.model.objects import Node, Service, Task
from swarm_agent.model.times import SECOND, parse_rfc3339
from swarm_agent.status import faults
from swarm_agent.status.services import host_name
from swarm_agent.status.stalls import stalls_at
from swarm_agent.store.view import Reader

from . import backup_metrics
from .metrics import family, gauges, labelled

DAY = 24 * 3600 * SECOND
ROUTER_STATES = ("ready", "updating", "failing", "down")


def families(view: Reader, now: int) -> list[str]:
    """`now`: nanoseconds since the epoch."""
    return [
        *_volumes(view, now),
        *backup_metrics.families(view, now),
        _left_behind(view),
        *_routes(view, now),
        *_disks_and_images(view),
        *_checks(view, now),
    ]


def _checks(view: Reader, now: int) -> list[str]:
    failed = {
        labelled(host=host_name(view, node.id), check=fault.check, peer=fault.peer and host_name(view, fault.peer)): 1
        for node, fault in faults.current(view)
    }
    stalled = {task.service_name: 1 for task in view.all(Task) if 0 < stalls_at(task) <= now}
    return [
        family("swarm_node_check_failed", "gauge", "1 while a host fails a check.", failed),
        gauges(
            "swarm_service_stalled", "1 while a task waits too long for a host or for its turn.", "service", stalled
        ),
    ]


def _disks_and_images(view: Reader) -> list[str]:
    short = {node.display_name: 1 for node in view.all(Node) if disk_is_short(node)}
    missing = {it.spec.name: count for it in view.all(Service) if (count := len(missing_images(view, it)))}
    return [
        gauges("swarm_node_disk_short", "1 while a disk is short of space or inodes.", "host", short),
        gauges("swarm_service_images_missing", "Images that no running host and no registry has.", "service", missing),
    ]


def _by_volume(name: str, help: str, values: Mapping[str, float]) -> str:
    return gauges(name, help, "volume", values)


def _volumes(view: Reader, now: int) -> list[str]:
    volumes = listing(view)
    owners = {labelled(volume=one.name, host=one.hostname, state=one.state): 1 for one in volumes}
    sizes = {one.name: one.size for one in volumes if one.size >= 0}
    problems = {one.name: bool(one.problem) for one in volumes}
    moves = {one.name: min(one.move.copied / max(one.move.size, 1), 1) for one in volumes if one.move is not None}
    backups = {one.name: found for one in volumes if (found := assess_backups(view, one.id, now)).state != "none"}
    last = {name: parse_rfc3339(one.last_time) // SECOND for name, one in backups.items() if one.last is not None}
    failed = {name: one.failed for name, one in backups.items()}
    overdue = {name: one.overdue for name, one in backups.items()}
    at_risk = {name: bool(one.warning) for name, one in backups.items()}
    return [
        family("swarm_volume_info", "gauge", "Owner and state of a managed volume.", owners),
        _by_volume("swarm_volume_size_bytes", "Size on the owner's disk.", sizes),
        _by_volume("swarm_volume_problem", "1 while a user must act.", problems),
        _by_volume("swarm_volume_move_ratio", "Copied part of a volume that moves.", moves),
        _by_volume("swarm_volume_backup_last_success_timestamp_seconds", "Time of the last good backup.", last),
        _by_volume("swarm_volume_backup_failed", "1 if the latest backup failed.", failed),
        _by_volume("swarm_volume_backup_overdue", "1 if a scheduled backup is missing.", overdue),
        _by_volume(
            "swarm_volume_backup_at_risk", "1 if the last backup depends on one host or lacks a folder.", at_risk
        ),
    ]


def _left_behind(view: Reader) -> str:
    left = [warning for service in view.all(Service) for warning in warnings_of(view, service) if warning.left]
    samples = {labelled(service=one.service, volume=one.volume, host=one.hostname): 1 for one in left}
    return family("swarm_volume_left_behind", "gauge", "Unmanaged data on a host that its task has left.", samples)


def _routes(view: Reader, now: int) -> list[str]:
    found = route_list(view, now, confirmed=False)
    ready = {
        labelled(name=one.host, path=one.path, service=one.service_name): one.state == "ready" for one in found.routes
    }
    routers = {**dict.fromkeys(ROUTER_STATES, 0), **Counter(router.state for router in found.routers)}
    certificates = {one.host: one.certificate for one in found.routes if one.certificate.not_after}
    ends = {name: parse_rfc3339(one.not_after) for name, one in certificates.items()}
    left = {name: round((end - now) / DAY, 4) for name, end in ends.items()}
    lives = {name: round((ends[name] - parse_rfc3339(one.not_before)) / DAY, 4) for name, one in certificates.items()}
    return [
        family("swarm_route_ready", "gauge", "1 while the route works.", ready),
        gauges("swarm_routers", "Routers, by state.", "state", routers),
        gauges("swarm_certificate_days_left", "Days until the name's certificate expires.", "name", left),
        gauges("swarm_certificate_lifetime_days", "Days from its start until its expiry.", "name", lives),
    ]
