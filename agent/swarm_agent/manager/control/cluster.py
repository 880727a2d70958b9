"""Cluster settings: the defaults for `swarm init` and the changes made by `swarm update`."""

from __future__ import annotations

import datetime
import random
from typing import TypeVar

from msgspec.structs import replace

from swarm_agent.model import limits, specs
from swarm_agent.model.base import Object
from swarm_agent.model.errors import NO_SWARM, BadRequest, InvalidArgument, Unavailable
from swarm_agent.model.objects import Cluster, JoinTokens, Version
from swarm_agent.model.service.extensions import REBALANCE
from swarm_agent.model.specs import SwarmSpec
from swarm_agent.model.times import SECOND
from swarm_agent.pki.authority import one_root
from swarm_agent.pki.locking import KEY_SIZE, format_unlock_key
from swarm_agent.pki.tokens import new_token
from swarm_agent.store.tx import Tx
from swarm_agent.store.view import Reader
from swarm_client.rules.label_rules import Place

from . import encryption, labels, notifications, roots, site_certificates, volume_rules

Settings = TypeVar("Settings", bound=Object)

RAFT_DEFAULTS = specs.RaftConfig(
    snapshot_interval=10_000,
    keep_old_snapshots=0,
    log_entries_for_slow_followers=500,
    election_tick=10,
    heartbeat_tick=1,
)
CERT_EXPIRY = 90 * 24 * 3600 * SECOND
MIN_CERT_EXPIRY = 3600 * SECOND


def get_cluster(view: Reader) -> Cluster:
    """The cluster object. Raises Unavailable when the store does not hold it yet."""
    for cluster in view.all(Cluster):
        return cluster
    raise Unavailable(NO_SWARM)


def merged(present: Settings, asked: Settings) -> Settings:
    """Override the current settings with those that the client gave. A zero value means "not given", as in Swarm's
    init."""
    blank, changes = type(asked)(), {}
    for name in asked.__struct_fields__:
        old, new = getattr(present, name), getattr(asked, name)
        if new != getattr(blank, name):
            changes[name] = merged(old, new) if isinstance(new, Object) and isinstance(old, Object) else new
    return replace(present, **changes)


def update_cluster(
    tx: Tx,
    version: int,
    spec: SwarmSpec,
    rng: random.Random,
    *,
    rotate_worker_token: bool = False,
    rotate_manager_token: bool = False,
    rotate_unlock_key: bool = False,
) -> Cluster:
    """Replace the spec and rotate tokens, unlock key and root. Clients send the whole spec; zero values mean the
    defaults, as in Swarm.

    Raises OutOfSequence, BadRequest, InvalidArgument.
    """
    cluster = get_cluster(tx)
    spec = complete_spec(encryption.with_stored_setting(spec, cluster.spec), history_limit=0)
    limits.check_spec(spec, cluster.spec)
    labels.check_names(Place.CLUSTER, spec.labels, cluster.spec.labels)
    labels.check_levels(tx, Place.CLUSTER, spec.labels, cluster.spec.labels)
    encryption.check_change(tx, spec.labels, cluster.spec.labels)
    volume_rules.check_cluster(spec.labels)
    site_certificates.check_settings(tx, spec.labels, cluster.spec.labels)
    notifications.check_settings(tx, spec.labels)
    cluster = roots.with_root_of(cluster, spec.ca_config, datetime.datetime.fromisoformat(tx.now))
    spec = replace(spec, ca_config=roots.public_ca(spec.ca_config))
    locks = spec.encryption_config.auto_lock_managers
    keep = locks and cluster.unlock_key and not rotate_unlock_key
    unlock_key = cluster.unlock_key if keep else next_unlock_key(locks, rng)
    tokens = cluster.join_tokens or JoinTokens()
    if rotate_worker_token:
        tokens = replace(tokens, worker=new_token(cluster.ca_cert, rng))
    if rotate_manager_token:
        tokens = replace(tokens, manager=new_token(cluster.ca_cert, rng))
    return tx.update(
        replace(cluster, spec=spec, join_tokens=tokens, unlock_key=unlock_key, version=Version(index=version))
    )


def next_unlock_key(locks: bool, rng: random.Random) -> str:
    """A new unlock key, or "" if autolock is off."""
    return format_unlock_key(rng.randbytes(KEY_SIZE)) if locks else ""


def complete_spec(spec: SwarmSpec, *, history_limit: int = specs.TASK_HISTORY_LIMIT) -> SwarmSpec:
    """Validate the spec and replace zero values with defaults. `history_limit` applies if the spec sets no limit.
    Raises BadRequest, InvalidArgument."""
    if spec.name not in ("", "default"):
        raise BadRequest('swarm spec must be named "default"')
    if spec.labels.get(REBALANCE, "off") not in ("auto", "off"):
        raise InvalidArgument(f"label {REBALANCE}: {spec.labels[REBALANCE]!r} is neither auto nor off")
    encryption.check_value(spec.labels)
    ca = spec.ca_config
    for external in ca.external_cas:
        if external.protocol.lower() != "cfssl":
            raise BadRequest(f'invalid protocol: "{external.protocol}"')
        if not external.url.startswith(("https://", "http://")):
            raise InvalidArgument(f"invalid external CA URL: {external.url!r}")
        if external.ca_cert.strip():
            one_root(external.ca_cert)
    if ca.node_cert_expiry and ca.node_cert_expiry < MIN_CERT_EXPIRY:
        raise InvalidArgument("minimum certificate expiry time is: 1h0m0s")
    if spec.dispatcher.heartbeat_period < 0:
        raise InvalidArgument("heartbeat time period cannot be a negative duration")
    defaults = SwarmSpec(
        name="default",
        orchestration=specs.OrchestrationConfig(task_history_retention_limit=history_limit),
        raft=RAFT_DEFAULTS,
        dispatcher=specs.DispatcherConfig(heartbeat_period=specs.HEARTBEAT_PERIOD),
        ca_config=specs.CAConfig(node_cert_expiry=CERT_EXPIRY),
    )
    return merged(defaults, spec)
