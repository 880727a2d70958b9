"""The last step of swarm_restore: a restore is finished only when the new state is safe."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from ansible_collections.swarm.cluster.plugins.module_utils import restore


@pytest.mark.parametrize(("state", "is_finished"), [("ok", True), ("failed", False)])
def test_the_mark_of_a_restore_stays_until_the_state_is_off_site(monkeypatch, state, is_finished):
    status = {"Repository": "s3:backups", "Copies": [{"Busy": False, "State": state}]}
    client = Mock(get=lambda path: status if path.endswith("offsite") else [])
    plan = {"names": [], "volumes": [], "unknown_volumes": []}
    params = {"hosts": [], "wait_timeout": 1, "plan": plan, "trial": False}
    labels = {restore.LABEL: "paused 1a 1a"}
    monkeypatch.setattr(restore, "read_membership", lambda _client: {"ControlAvailable": True})
    monkeypatch.setattr(restore, "read_labels", lambda _client: labels)
    monkeypatch.setattr(restore, "set_labels", lambda _client, new: labels.update(new))
    steps = restore.Restore(SimpleNamespace(params=params, check_mode=False), client)
    if is_finished:
        assert steps.finished()["changed"]
    else:
        with pytest.raises(restore.ClientError, match="not copied"):
            steps.finished()
    assert labels[restore.LABEL] == ("" if is_finished else "resumed 1a 1a")
    client.post.assert_called_once_with("/swarm-agent/v1/offsite/sync", {"Init": False, "Resume": True})
