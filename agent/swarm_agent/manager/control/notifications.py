"""Reads and checks the settings of notifications."""

from __future__ import annotations

from collections.abc import Mapping

from swarm_agent.model.errors import InvalidArgument, refusing
from swarm_agent.model.notification.notify_settings import (
    PREFIX,
    SECRET,
    NotifySettings,
    ReceiverAddress,
    read_addresses,
    read_settings,
)
from swarm_agent.model.objects import Secret
from swarm_agent.store.view import Reader

from .route_labels import secret_text


def _ours(labels: Mapping[str, str]) -> dict[str, str]:
    return {name: text for name, text in labels.items() if name.startswith(PREFIX)}


def _read(view: Reader, labels: Mapping[str, str]) -> tuple[NotifySettings, list[ReceiverAddress]]:
    settings = read_settings(labels)
    if not settings.secret:
        return settings, []
    if (secret := view.by_name(Secret, settings.secret)) is None:
        raise ValueError(f"label {SECRET}: there is no secret of that name")
    with refusing(f"secret {secret.spec.name}: ", ValueError):
        return settings, read_addresses(secret_text(secret))


def configured(view: Reader) -> tuple[NotifySettings, list[ReceiverAddress]]:
    """Raises ValueError for labels that `swarm init` or an older release stored unchecked."""
    return _read(view, _ours(view.cluster_labels()))


def check_settings(view: Reader, labels: Mapping[str, str]) -> list[ReceiverAddress]:
    """Check the cluster's new labels. Returns the addresses if the settings change. Raises ClusterError."""
    if _ours(labels) in ({}, _ours(view.cluster_labels())):
        return []
    with refusing():
        return _read(view, labels)[1]


def check_unused(view: Reader, secret: Secret) -> None:
    """Raise InvalidArgument if the secret has the addresses."""
    if view.cluster_labels().get(SECRET, "").lower() == secret.spec.name.lower():
        raise InvalidArgument(f"secret '{secret.spec.name}' is in use by the cluster (label {SECRET})")
