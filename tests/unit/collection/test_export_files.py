"""An export file may be the only copy of a Swarm's secrets, so a poorer export must not replace it."""

from types import SimpleNamespace

import pytest
from ansible.errors import AnsibleActionFail
from ansible.parsing.vault import VaultLib, VaultSecret
from ansible_collections.swarm.cluster.plugins.plugin_utils.export_files import read_export, write_export

LOADER = SimpleNamespace(_vault=VaultLib([("default", VaultSecret(b"password"))]))
EXPORT = {"secrets": [{"Name": "key"}], "tasks": [{"State": "running"}]}
WHOLE = {"format": 1, "export": EXPORT, "secrets": {"key": "c2VjcmV0"}}


@pytest.mark.parametrize("lack", [{"secrets": {}}, {"export": {**EXPORT, "tasks": [{"State": "shutdown"}]}}])
def test_an_export_without_a_secret_or_the_running_tasks_is_refused(tmp_path, lack):
    path = str(tmp_path / "export")
    assert write_export(LOADER, path, WHOLE, check=False)
    with pytest.raises(AnsibleActionFail, match="choose another file"):
        write_export(LOADER, path, WHOLE | lack, check=False)
    assert read_export(LOADER, path) == WHOLE
