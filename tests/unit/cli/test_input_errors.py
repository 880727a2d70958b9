"""A file or a value that a verb cannot use gives an error with its subject and its reason."""

from pathlib import Path

import pytest

from swarm_cli.cluster import fetched_files, offsite, password_files
from swarm_cli.hosts import host_keys, joining, recovering
from swarm_cli.hosts.server import Server
from swarm_client.api.errors import ClientError
from swarm_client.operations import backup_reads

SERVER = Server("one", "one", ssh_options=("-F/dev/null", "-oUserKnownHostsFile=no/file"))


@pytest.mark.parametrize(
    ("step", "message"),
    [
        (lambda: recovering._read_key(Path("no/file")), "^cannot read no/file: No such file or directory$"),
        (
            lambda: password_files.write_password(Path("no/file"), "new"),
            "^cannot write no/file: .*; .*--password-file$",
        ),
        (lambda: fetched_files.write_entry("no/file", "", iter(()), as_archive=False), "^cannot write no/file: "),
        (lambda: host_keys.trust(SERVER, host_keys.NewKey("one key", "", "")), "^cannot write no/file: "),
        (lambda: joining.check_router_address("typo", False, None), "^--router-address: .*typo"),
        (lambda: offsite.set_repository(None, None, "typo", "", None, False), "s3:"),
        (lambda: backup_reads.read_path("../up"), r"\.\."),
    ],
)
def test_the_error_names_its_cause(tmp_path, monkeypatch, step, message):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ClientError, match=message):
        step()


def test_a_new_password_is_private_and_never_overwritten(tmp_path):
    path = tmp_path / "password"
    password_files.write_password(path, "first")
    with pytest.raises(ClientError, match="File exists"):
        password_files.write_password(path, "second")
    assert path.read_text() == "first\n" and list(tmp_path.iterdir()) == [path]
    assert path.stat().st_mode & 0o777 == 0o600
