"""What `swarm restore` checks and chooses before it logs in anywhere."""

import argparse
import re
from pathlib import Path

import pytest

from swarm_cli.hosts import inventory, restoring
from swarm_cli.hosts.server import parse
from swarm_cli.main import main
from swarm_client.api.errors import ClientError
from swarm_client.transport import clusters

S3, SERVER = "s3:http://127.0.0.1:1/backups", "root@127.0.0.1:1"


@pytest.fixture(autouse=True)
def laptop(tmp_path, monkeypatch):
    monkeypatch.delenv("SWARM_CLUSTER", raising=False)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    Path("keys").write_text("AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=hidden\n")
    Path("password").write_text("hidden too\n")
    Path("empty").write_text("\n")


@pytest.mark.parametrize(
    ("words", "error"),
    [
        (f"{SERVER} {SERVER} --keys-file keys", r"first argument .*s3:https://HOST/BUCKET"),
        (f"s3:http://me:hidden@127.0.0.1/b {SERVER} --keys-file keys", r"first argument .*s3:https://HOST/BUCKET"),
        (f"cluster {SERVER}", "repository `cluster`"),
        (f"{S3} {SERVER}", "need --keys-file"),
        (f"/mnt/backups {SERVER} --keys-file keys", r"folder .*no --keys-file"),
        (f"{S3} {SERVER} --keys-file password", r"password .*keys .*NAME=VALUE"),
        (f"{S3} {SERVER} --keys-file absent", "absent: No such file"),
        (f"{S3} {SERVER} --keys-file keys --password-file empty", r"empty .* 1 .*bytes"),
        (f"{S3} {SERVER} --keys-file keys --managers 3", r"--managers 3 .*3 servers"),
    ],
)
def test_bad_input_is_refused_before_anything_is_written(words, error, capsys):
    assert main(["restore", "--password-file", "password", *words.split()]) == 1
    said = capsys.readouterr().err
    assert re.search(error, said) and "hidden" not in said and not clusters.find_config_folder().exists()


def remember(name, *addresses):
    text = inventory.new(name, router=True)
    for number, address in enumerate(addresses):
        text = inventory.with_host(text, "managers", f"host{number}", {"ansible_host": address})
    clusters.write_file(clusters.load_cluster(name).inventory, text)


def chosen(*addresses, cluster=None):
    options = argparse.Namespace(host=None, context=None, cluster=cluster)
    return restoring._cluster_for([parse(f"root@{address}") for address in addresses], options).name


def test_the_inventory_of_other_servers_is_never_taken():
    assert chosen("192.0.2.1") == "default"
    remember("default", "192.0.2.1", "192.0.2.2")
    assert chosen("192.0.2.2", "192.0.2.1") == "default"
    assert chosen("192.0.2.1") == "restored"
    remember("restored", "192.0.2.1")
    assert chosen("192.0.2.1") == "restored"
    with pytest.raises(ClientError, match="swarm cluster forget restored"):
        chosen("192.0.2.9")
    with pytest.raises(ClientError, match="swarm cluster forget default"):
        chosen("192.0.2.1", cluster="default")
