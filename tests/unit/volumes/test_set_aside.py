"""A host sets data aside, and leaves its deletion to the leader."""

from pathlib import Path

import msgspec
import pytest

from swarm_agent.model.volume.volume_messages import Marker, MarkerState, SetAside
from swarm_agent.volumes.store import VolumeStore


@pytest.fixture
def store(tmp_path):
    (tmp_path / "volumes").mkdir()
    return VolumeStore(tmp_path)


def test_a_copy_keeps_the_data_and_says_whose_it_is(store):
    store.data("db").mkdir(parents=True)
    (store.data("db") / "table").write_text("rows")
    store.set_aside("db", Marker(id="v1", generation=3, state=MarkerState.RETIRED))
    [copy] = store.copies()
    assert (copy.name, copy.volume_id, copy.generation) == ("db", "v1", 3)
    assert Path(copy.path, "table").read_text() == "rows" and not store.data("db").exists()


def test_a_failed_attempt_leaves_no_entry(store):
    with pytest.raises(FileNotFoundError):
        store.set_aside("db", None)
    assert not store.entries("set-aside")


@pytest.mark.parametrize("has_files", [True, False])
def test_what_an_ended_move_has_copied_is_kept(store, has_files):
    staging = store.create("moves", "copy1")
    (staging / "copy.json").write_bytes(msgspec.json.encode(SetAside(id="copy1", name="db", move_id="move1")))
    (staging / "data").mkdir()
    if has_files:
        (staging / "data/table").touch()
    store.keep_staging("copy1")
    assert [copy.move_id for copy in store.copies()] == (["move1"] if has_files else [])
    assert not store.entries("moves")
