"""An import's source and an export's target on the user's machine."""

import os

import pytest

from swarm_cli.cluster import local_archives
from swarm_client.api.client import PIECE
from swarm_client.api.errors import ClientError


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "in").mkdir()
    (tmp_path / "in" / "table").write_bytes(bytes(3 * PIECE))
    return tmp_path / "in"


@pytest.mark.parametrize("name", ["a.tar", "a.tar.gz", "a.tgz", "a.tar.bz2", "a.tar.xz"])
def test_each_kind_of_archive_is_private_and_reads_back(folder, tmp_path, name):
    pieces = list(local_archives.read(str(folder)))
    local_archives.write(str(tmp_path / name), pieces)
    assert b"".join(local_archives.read(str(tmp_path / name))) == b"".join(pieces)
    assert (tmp_path / name).stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize("name", ["out", "out.tar"])
def test_a_folder_that_changes_fails_and_a_failed_stream_leaves_no_target(folder, tmp_path, name):
    def meddled():
        for piece in local_archives.read(str(folder)):
            (folder / "wal").touch()
            yield piece

    with pytest.raises(ClientError, match="/wal changed"):
        local_archives.write(str(tmp_path / name), meddled())
    assert os.listdir(tmp_path) == ["in"]
