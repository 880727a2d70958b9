"""A backup can be read only if it is intact and the secret is correct."""

import io

import msgspec
import pytest

from swarm_agent.store import archive
from swarm_agent.store.archive import ArchiveError, Kdf

PARTS = [b"first" * 100, b"", b"third"]
SECRET = b"correct horse battery"


def head(**changes):
    fields = {
        "created": "2026-01-01T00:00:00Z",
        "cluster_id": "c",
        "node_id": "n",
        "hostname": "host1",
        "index": 7,
        "term": 2,
        "kdf": Kdf(b"salt" * 4, n=16),
    }
    return archive.ArchiveHead(**fields | changes)


def made(**changes) -> bytes:
    return b"".join(archive.write(head(**changes), PARTS, SECRET))


def taken(data: bytes, secret: bytes = SECRET):
    found, parts = archive.read(io.BytesIO(data), secret)
    return found, list(parts)


def test_a_written_archive_can_be_read_back():
    assert taken(made()) == (head(), PARTS)


def test_the_head_can_be_read_without_the_secret():
    found, _ = archive.read(io.BytesIO(made()), b"")
    assert found == head()


def test_the_content_cannot_be_seen_in_the_file():
    assert b"third" not in made() and SECRET not in made()


def test_a_wrong_secret_is_refused():
    with pytest.raises(ArchiveError, match="wrong passphrase"):
        taken(made(), b"incorrect horse")


def test_any_truncation_is_detected():
    data = made()
    for end in range(len(data)):
        with pytest.raises(ArchiveError):
            taken(data[:end])


def test_any_changed_byte_is_detected():
    data = made()
    for place in range(len(data)):
        with pytest.raises(ArchiveError):
            taken(data[:place] + bytes([data[place] ^ 1]) + data[place + 1 :])


def test_trailing_data_is_refused():
    with pytest.raises(ArchiveError, match="data after"):
        taken(made() + b"x")


@pytest.mark.parametrize("kdf", [Kdf(b"s", n=1 << 30), Kdf(b"s", n=1 << 20, r=16)])
def test_a_forged_head_cannot_ask_for_all_memory(kdf):
    forged = msgspec.json.encode(head(kdf=kdf))
    with pytest.raises(ArchiveError, match="derivation cost"):
        taken(archive.MAGIC + len(forged).to_bytes(4, "big") + forged)
