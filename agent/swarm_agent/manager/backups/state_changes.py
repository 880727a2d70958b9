"""The changes of the cluster's state that a restore must not undo: keys, variables, secrets and deployments. Pure."""

from __future__ import annotations

import hashlib

import msgspec

from swarm_agent.model.backup.default_backups import DefaultBackups
from swarm_agent.model.objects import Cluster, Node, Secret, Service, Stored
from swarm_agent.model.routing.maintenance import Maintenance
from swarm_agent.model.service.runs import is_run
from swarm_agent.model.stack.access import AccessKey
from swarm_agent.model.stack.deployments import Deployment
from swarm_agent.model.stack.previews import PreviewSetup
from swarm_agent.model.stack.variables import Variable, VariableRecord
from swarm_agent.store.view import Reader

KINDS: tuple[type[Stored], ...] = (
    AccessKey,
    Cluster,
    DefaultBackups,
    Deployment,
    Maintenance,
    Node,
    PreviewSetup,
    Secret,
    Service,
    Variable,
    VariableRecord,
)


def read_revision(stored: Stored | None) -> object:
    """Return a value that changes when a user changes the object, or None if the object needs no state backup."""
    if isinstance(stored, Service):
        return None if is_run(stored) else stored.spec_index
    if isinstance(stored, VariableRecord):  # only a purge leaves its variable as it is
        return stored.purged or None
    if isinstance(stored, Node):
        return stored.spec.role
    if isinstance(stored, Cluster):
        return stored.spec, stored.join_tokens, stored.unlock_key, stored.page_tokens, stored.ca_cert
    return stored.version.index if stored is not None else None


def digest_changes(view: Reader) -> str:
    """Return a digest of the revisions of all objects. A removal changes it too."""
    revisions = {f"{kind.KIND} {it.id}": read_revision(it) for kind in KINDS for it in view.all(kind)}
    relevant = {name: revision for name, revision in revisions.items() if revision is not None}
    return hashlib.sha256(msgspec.json.encode(relevant, order="deterministic")).hexdigest()[:16]
