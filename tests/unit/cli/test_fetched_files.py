"""`swarm volume fetch --output` and `swarm cp` on the user's machine: no file is overwritten unawares."""

import io
import os
import tarfile

import pytest

from swarm_cli.cluster.fetched_files import choose_target, write_entry
from swarm_cli.project.cp import _find_overwritten
from swarm_client.api.errors import ClientError


def pack(name, data):
    entry, packed = tarfile.TarInfo(name), io.BytesIO()
    entry.size = len(data)
    with tarfile.open(fileobj=packed, mode="w") as archive:
        archive.addfile(entry, io.BytesIO(data))
    return packed.getvalue()


def test_a_folder_gets_an_entry_unless_the_name_is_taken(tmp_path):
    assert choose_target(str(tmp_path), "a", as_archive=True) == str(tmp_path / "a.tar")
    (tmp_path / "a").symlink_to("nowhere")
    with pytest.raises(ClientError, match="exists"):
        choose_target(str(tmp_path), "a", as_archive=False)


def test_a_file_that_appears_during_the_download_stays(tmp_path):
    def download():
        yield pack("a", b"old")
        (tmp_path / "a").write_bytes(b"new")

    with pytest.raises(ClientError, match="exists"):
        write_entry(str(tmp_path / "a"), "a", download(), as_archive=False)
    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == {"a": b"new"}


def test_an_error_after_the_printed_file_is_raised(capfd):
    def download():
        yield pack("a", b"rows")
        raise ClientError("damaged")

    with pytest.raises(ClientError, match="damaged"):
        write_entry("-", "a", download(), as_archive=False)
    assert capfd.readouterr().out == "rows"


def test_cp_finds_the_path_that_it_would_overwrite(tmp_path):
    (tmp_path / "a").touch()
    taken = str(tmp_path / "a")
    assert _find_overwritten("/app/a/", str(tmp_path), os.path.lexists) == taken
    assert _find_overwritten("/app/b", taken, os.path.lexists) == taken
    assert _find_overwritten("/app/b", str(tmp_path), os.path.lexists) == ""
