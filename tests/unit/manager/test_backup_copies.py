"""When the leader replaces the copy of a repository whose host is down."""

from types import SimpleNamespace

import pytest

from swarm_agent.manager.backups.replication import needs_copy
from swarm_agent.model.backup.backups import BackupState, RepositoryCopy, Snapshot
from swarm_agent.model.objects import Node, NodeStatus
from swarm_agent.model.volume.volumes import Volume

NOW = "2026-01-01T00:00:00.000000000Z"
STATES = {"lost": "down", "owner": "ready", "spare": "ready"}
NODES = {name: Node(id=name, updated_at=NOW, status=NodeStatus(state=state)) for name, state in STATES.items()}
VIEW = SimpleNamespace(get=lambda _kind, id_: NODES.get(id_), all=lambda kind: [*NODES.values()] * (kind is Node))


@pytest.mark.parametrize(("restored_from", "is_due"), [("", False), ("older", False), ("newest", True)])
def test_only_a_recovery_ends_the_wait_for_a_reboot_whichever_job_follows_it(restored_from, is_due):
    copies = [RepositoryCopy(node_id=name) for name in ("lost", "owner")]
    state = BackupState(identity="r", copies=copies, last=Snapshot(job="newest"), restored_from=restored_from)
    assert needs_copy(VIEW, state, Volume(name="data", node_id="owner"), NOW) == is_due
