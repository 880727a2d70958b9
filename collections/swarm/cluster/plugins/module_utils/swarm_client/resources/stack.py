"""The labels of a stack, and the parameters of its services. No I/O."""

from __future__ import annotations

from ..api.errors import ClientError
from .blobs import NAMESPACE as NAMESPACE  # pylint: disable=useless-import-alias,unused-import
from .blobs import list_naming_labels
from .fields import defaults
from .service_table import FIELDS

IMAGE_LABEL = "com.docker.stack.image"
KINDS = ("secret", "config")
PAUSED = ("paused", "rollback_paused")


def full_params(service, given, names):
    """Complete a compose service's parameters with defaults and the actual names of its secrets and configs. Raises
    ClientError."""
    params = dict(given)
    for kind in ("secrets", "configs"):
        params[kind] = [
            {**{key: value for key, value in entry.items() if key != "key"}, "name": names[kind][entry["key"]]}
            for entry in given.get(kind) or []
        ]
    labels = params["labels"] = dict(given.get("labels") or {})
    for kind in KINDS:
        for label in list_naming_labels(kind, labels):
            keys = [key.strip() for key in labels[label].split(",")]
            labels[label] = ",".join(names[f"{kind}s"].get(key, key) for key in keys)
    try:
        return defaults(FIELDS, params)
    except ValueError as error:
        raise ClientError(f"service {service}: {error}") from None
