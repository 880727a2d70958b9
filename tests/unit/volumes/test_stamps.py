"""Stamps show that a volume's folder lacks the latest data, before a task starts on it."""

import errno
import os

import pytest

from swarm_agent.model.volume.volume_messages import Marker, MarkerState
from swarm_agent.volumes import stamps
from swarm_agent.volumes.store import VolumeStore

MARKER = Marker(id="v1", generation=1, state=MarkerState.OPEN)


@pytest.fixture
def store(tmp_path):
    """A data root whose volume `db` was stamped once."""
    (tmp_path / "volumes/db/_data").mkdir(parents=True)
    store = VolumeStore(tmp_path)
    store.write_marker("db", MARKER)
    stamps.advance(store, "db", MARKER)
    if stamps.read(store, "db", MARKER).on_folder is None:
        pytest.skip("the temporary folder cannot take the stamp's extended attribute")
    return store


def find_doubt(store, expected=0):
    return stamps.read(store, "db", MARKER).doubt("db", expected)


def test_a_disk_that_went_back_is_older_than_the_leaders_count(store):
    assert not find_doubt(store, expected=1)
    assert "older" in find_doubt(store, expected=2)


def test_a_folder_that_went_back_is_older_than_its_note(store):
    earlier = os.getxattr(store.data("db"), stamps.ATTRIBUTE)
    stamps.advance(store, "db", MARKER)
    os.setxattr(store.data("db"), stamps.ATTRIBUTE, earlier)
    assert "older" in find_doubt(store)


def test_another_folder_in_its_place_is_doubted(store):
    store.data("db").rmdir()
    store.data("db").mkdir()
    assert "replaced" in find_doubt(store)


def test_an_outdated_copy_is_doubted_until_the_original_is_copied_again(store):
    of_original = os.getxattr(store.data("db"), stamps.ATTRIBUTE)
    stamps.mark_outdated(store, "db", MARKER)
    assert "former data root" in find_doubt(store)
    os.setxattr(store.data("db"), stamps.ATTRIBUTE, of_original)
    assert not find_doubt(store, expected=1)


def test_a_failed_stamp_does_not_make_the_folder_look_older(store, monkeypatch):
    def refuse(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(os, "setxattr", refuse)
    with pytest.raises(OSError, match="No space"):
        stamps.advance(store, "db", MARKER)
    assert not find_doubt(store, expected=1)
