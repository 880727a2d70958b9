"""Reading layers from a damaged engine store. tests/lab/test_image_transfer.py reads a real store."""

from __future__ import annotations

import gzip
import os
from pathlib import Path

import pytest

from swarm_agent.images.contents import Layer
from swarm_agent.images.layers import LayerFile, StoredLayer, find_layers


def test_no_digest_leads_out_of_its_folder(tmp_path: Path) -> None:
    (tmp_path / "cache").mkdir()
    with pytest.raises(ValueError, match=r"planted.*SHA-256"):
        LayerFile(tmp_path / "cache", Layer("sha256:../planted", 4))
    assert not (tmp_path / "planted").exists()
    with pytest.raises(ValueError, match="SHA-256"):
        find_layers(tmp_path, str(tmp_path / "secret"))


def test_a_truncated_record_is_reported_as_damaged(tmp_path: Path) -> None:
    record = tmp_path / "tar-split.json.gz"
    whole = gzip.compress(b'{"type":2,"payload":"aGVsbG8="}\n')
    record.write_bytes(whole)
    assert b"".join(StoredLayer(record, tmp_path, "sha256:0").read()) == b"hello"
    record.write_bytes(whole[:-10])
    with pytest.raises(ValueError, match=rf"{record} .*damaged"):
        StoredLayer(record, tmp_path, "sha256:0")


@pytest.mark.timeout(20)
def test_a_link_does_not_lead_out_of_a_layer(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "secret")  # opening a FIFO blocks; it stands for devices where opening has a side effect
    files = tmp_path / "diff"
    files.mkdir()
    (files / "link").symlink_to(tmp_path)
    record = tmp_path / "tar-split.json.gz"
    record.write_bytes(gzip.compress(b'{"type":1,"name":"link/secret","size":5}\n'))
    with pytest.raises(OSError, match=r"link .*layer sha256:0"):
        list(StoredLayer(record, files, "sha256:0").read())
