"""Each field that a release can store keeps its value (tests/releases/stored_samples.py)."""

import gzip
import json

import msgspec
import pytest

from swarm_agent.model.base import encode_stored
from swarm_agent.model.kinds import BY_NAME
from swarm_agent.store.tables import decode_stored
from tests.releases import names
from tests.unit.node.test_released_data import lost

RECORDED = sorted(path.stem for path in (names.HERE / "samples").iterdir())
CHECKOUT = "checkout"


@pytest.fixture(scope="module", params=[*RECORDED, CHECKOUT])
def samples(request):
    """Pairs of a kind and an object."""
    if request.param == CHECKOUT:
        lines = names.run_in(names.ROOT, names.HERE / "stored_samples.py")
    else:
        lines = gzip.decompress((names.HERE / "samples" / f"{request.param}.gz").read_bytes()).splitlines()
    return list(map(json.loads, lines))


@pytest.fixture(scope="module")
def stored_fields():
    return names.stored_fields(names.ROOT)


def list_paths(value, path):
    yield path
    if isinstance(value, list):
        for item in value:
            yield from list_paths(item, path)
    elif isinstance(value, dict):
        for key, item in value.items():
            is_key_of_map = key in ("text", "7")
            yield from list_paths(item, path if is_key_of_map else f"{path}.{key}")


def test_no_field_or_enum_value_of_any_release_has_disappeared(stored_fields):
    released = set(names.STORED_FIELDS.read_text().splitlines())
    assert released and sorted(released - stored_fields) == []


@pytest.mark.parametrize("samples", [CHECKOUT], indirect=True)
def test_the_samples_set_each_stored_field(samples, stored_fields):
    fields = {line for line in stored_fields if "=" not in line}
    used = {path for kind, sample in samples for path in list_paths(sample, f"stored {kind}")}
    assert fields and sorted(fields - used) == []


def test_each_sample_is_stored_again_with_all_its_values(samples):
    for kind, sample in samples:
        opened = decode_stored(BY_NAME[kind], msgspec.Raw(json.dumps(sample)))
        assert lost(sample, json.loads(encode_stored(opened)), kind) == []
