"""Which names of Compose's containers stay reserved without a task."""

import msgspec
import pytest

from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.volume.volume_messages import Marker, MarkerState
from swarm_agent.volumes.engine_volumes import TASK_ID_LABEL
from swarm_agent.volumes.foreign.containers import PROJECT, SERVICE_NAME, HostContainer
from swarm_agent.volumes.foreign.name_notes import NameNote, delete_notes, extend_note, read_notes, write_note
from swarm_agent.volumes.store import VolumeStore

NAMES = {"mail": "shop/mail", "git": "shop/git"}


def make_container(labels):
    return msgspec.convert({"Id": "c", "Labels": labels, "Mounts": [{"Name": "shop.mails", "RW": True}]}, HostContainer)


TASK = make_container({TASK_ID_LABEL: "t", STACK: "shop", SERVICE_NAME: "shop_mail"})
OLD = make_container({PROJECT: "shop", "com.docker.compose.oneoff": "False", "com.docker.compose.service": "mail"})


@pytest.mark.parametrize(("containers", "names"), [([TASK], {"mail": "shop/mail"}), ([TASK, OLD], {}), ([], {})])
def test_a_writers_name_is_noted_once_its_move_cannot_fail(containers, names):
    assert extend_note(NameNote("shop.mails", {}, True), NAMES, containers).names == names
    assert extend_note(NameNote("other", {}, True), NAMES, containers).names == {}


@pytest.mark.parametrize("copies", [set(), {"data"}])
@pytest.mark.parametrize("state", MarkerState)
def test_a_note_lasts_as_long_as_the_volumes_marker(tmp_path, state, copies):
    store = VolumeStore(tmp_path)
    store.write_marker("data", Marker(id="v", generation=1, state=MarkerState.OPEN))
    write_note(store, NameNote("data", NAMES, False))
    store.write_marker("data", Marker(id="v", generation=1, state=state))
    assert read_notes(store, copies) == [NameNote("data", NAMES, bool(copies) or state is not MarkerState.OPEN)]
    delete_notes(store)
    assert [it.names for it in read_notes(store, copies)] == [{}]
    store.remove_marker("data")
    assert read_notes(store, copies) == []
