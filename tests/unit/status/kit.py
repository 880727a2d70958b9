"""Stored objects of routes, volumes and backups, as their control loops leave them."""

from __future__ import annotations

import time

from msgspec.structs import replace

from swarm_agent.manager.proofs import schedule
from swarm_agent.model.backup.backups import CLUSTER, STATE, BackupPlan, BackupState, JobOutcome, OffsiteCopy, Snapshot
from swarm_agent.model.backup.offsite import OFFSITE, Offsite
from swarm_agent.model.backup.proofs import ProofOutcome, ProofState, ProofVerdict
from swarm_agent.model.objects import Secret, Service, Task, TaskStatus
from swarm_agent.model.routing import router_settings, routes
from swarm_agent.model.routing.certificates import Certificate
from swarm_agent.model.routing.route_messages import RouterReport
from swarm_agent.model.routing.router_state import RouterState
from swarm_agent.model.specs import ContainerSpec, Mount, Replicated, SecretSpec, ServiceMode, ServiceSpec, TaskSpec
from swarm_agent.model.states import TaskState
from swarm_agent.model.times import SECOND, rfc3339
from swarm_agent.model.volume.volume_messages import Found, Marker, MarkerState, MovePhase, VolumeReport
from swarm_agent.model.volume.volumes import HostVolumes, Volume, VolumeMove, VolumeState

NOW = time.time_ns() // SECOND * SECOND
HOUR = 3600 * SECOND
DAY = 24 * HOUR


def running(name, node_id, labels=None, volume=""):
    """A service whose id is its name, and its one task."""
    mounts = [Mount(type="volume", source=volume, target="/data")] if volume else []
    template = TaskSpec(container_spec=ContainerSpec(image=f"{name}:1", mounts=mounts))
    mode = ServiceMode(replicated=Replicated(replicas=1))
    task = Task(
        id=f"{name}-task",
        service_id=name,
        service_name=name,
        slot=1,
        node_id=node_id,
        spec=template,
        status=TaskStatus(timestamp=rfc3339(NOW - HOUR), state=TaskState.RUNNING),
        desired_state=TaskState.RUNNING,
    )
    return Service(id=name, spec=ServiceSpec(name=name, labels=labels or {}, task_template=template, mode=mode)), task


def router(node, error=""):
    """The node as a router, and its report."""
    labelled = replace(node, spec=replace(node.spec, labels={routes.ROUTER: "true"}))
    return labelled, RouterState(id=node.id, report=RouterReport(digest="any", error=error))


def certificate(name, days_left, **fields):
    """A certificate that is valid for 90 days."""
    end = NOW + int(days_left * DAY)
    issued_by = "local" if router_settings.is_local(name) else "https://ca.test/directory"
    return Certificate(id=name, chain="PEM", issued_by=issued_by, not_before=end - 90 * DAY, not_after=end, **fields)


def volume(name, node, **fields):
    """A ready volume with the id NAME-id."""
    owner = {"node_id": node.id, "hostname": node.description.hostname}
    return Volume(id=f"{name}-id", name=name, state=VolumeState.READY, generation=1, **owner, **fields)


def marked(name, size):
    """What the owner of `volume(name)` reports."""
    return Found(name=name, size=size, marker=Marker(f"{name}-id", 1, MarkerState.OPEN))


def report(node_id, *found, **fields):
    return HostVolumes(id=node_id, report=VolumeReport(volumes=list(found), **fields))


def move(source, target, size, **fields):
    """The move "m1", while it copies."""
    began = rfc3339(NOW)
    return VolumeMove("m1", source, target, MovePhase.COPY, began, began, size=size, **fields)


def backups(name, age, error=""):
    """Daily backups of `volume(name)`. The last good one is `age` nanoseconds old."""
    then = rfc3339(NOW - age)
    return BackupState(
        id=f"{name}-id",
        plan=BackupPlan(repository="/backups", password_secret="password", schedule="@daily"),
        covered_to=then,
        last=Snapshot(id="b1", time=then, dump=False, size=1, hostname=""),
        failure=JobOutcome(job="j2", ended_at=rfc3339(NOW), error=error) if error else None,
    )


def proofs(of, age, error=""):
    """The proofs of these `backups`. The last good one is `age` nanoseconds old."""
    good = ProofOutcome(
        verdict=ProofVerdict.HEALTHY, ended_at=rfc3339(NOW - age), snapshot=of.last, restore_seconds=42.5
    )
    state = schedule.with_outcome(ProofState(id=of.id, subject=schedule.subject_of(of)), good)
    bad = replace(good, verdict=ProofVerdict.FAILED, ended_at=rfc3339(NOW), reason=error, output="private rows")
    return schedule.with_outcome(state, bad) if error else state


def off_site(of, age, error=""):
    """These `backups` in the cluster, and all else that an off-site copy of this age needs."""
    copied = replace(of.last, time=rfc3339(NOW - age), offsite=True)
    copy = OffsiteCopy(snapshots=[copied], description="known", checked_at=rfc3339(NOW))
    plan = replace(of.plan, repository=CLUSTER)
    return (
        replace(of, plan=plan, offsite=replace(copy, error=error)),
        BackupState(id=STATE, plan=replace(plan, schedule=""), offsite=copy),
        Secret(id="password", spec=SecretSpec(name="password", data="aHVudGVyMg==")),
        Offsite(id=OFFSITE, repository="s3:https://s3.test/copies"),
    )
