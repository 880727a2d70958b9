"""An image's origin, and each decision that uses it, from the recorded answers of real engines."""

import contextlib

import msgspec
import pytest

from swarm_agent.access.images import HostCopy, ImageVerdict, may_build_on, verdict
from swarm_agent.images.inventory import Inventory, list_images
from swarm_agent.images.origins import Failure, ImageOrigin, failure_of, is_bare, origin_of, registry_digest
from swarm_agent.images.references import ImageInfo, find, with_identity
from swarm_agent.model.image.image_copies import LOCAL, REGISTRY, key_of
from swarm_agent.model.stack.access import Grant
from swarm_agent.system.engine import EngineHttp
from tests.engine_answers.recordings import RECORDINGS, make_digest, read_error, read_image, serve_image
from tests.memory_store import memory_store

GRANT = Grant(role="deploy", stacks=["shop"])
FROM_REGISTRY = ("pulled", "pulled by digest", "pulled from Docker Hub", "pulled official", "pushed")
LIKE_PULLED = [
    ("29.7-containerd", "loaded, then a base"),
    ("29.7-containerd-from-28.5-containerd", "loaded, then a base"),
    ("29.7-containerd-from-28.5-containerd", "built, then a base"),
]
"""BuildKit records its base image as pulled, and nothing tells these images from one that was pushed."""
CASES = [(engine, way) for engine, recording in RECORDINGS.items() for way in recording["images"]]


def expect_origin(engine, way):
    if "containerd" in engine.partition("-from-")[0] and RECORDINGS[engine]["api"] < "1.53":
        return ImageOrigin.UNKNOWN
    if (engine, way) in LIKE_PULLED:
        return ImageOrigin.PULLED
    return ImageOrigin.PULLED if way in FROM_REGISTRY else ImageOrigin.BUILT


@contextlib.asynccontextmanager
async def open_engine(folder, engine, way):
    async with serve_image(folder / "engine.sock", engine, way), EngineHttp(str(folder / "engine.sock")) as api:
        yield api


@pytest.mark.parametrize(("engine", "way"), CASES)
async def test_the_origin_decides_about_keys_and_spare_copies(tmp_path, engine, way):
    name, expected = RECORDINGS[engine]["images"][way]["name"], expect_origin(engine, way)
    async with open_engine(tmp_path, engine, way) as api:
        info = await with_identity(api, await find(api, name))
        observed = await Inventory(api).read_all([key_of(name)], {})
    assert origin_of(info, name) is expected
    is_given = verdict(memory_store().view(), GRANT, name, [HostCopy(info, True, "")]) is ImageVerdict.YES
    assert is_given == (expected is ImageOrigin.BUILT or is_bare(name))
    reported = {ImageOrigin.BUILT: LOCAL, ImageOrigin.PULLED: REGISTRY, ImageOrigin.UNKNOWN: ""}[expected]
    assert "@" in name or observed[key_of(name)].origin == reported


@pytest.mark.parametrize("engine", RECORDINGS)
async def test_a_list_does_not_turn_a_pulled_image_with_two_names_into_a_build(tmp_path, engine):
    """The containerd store lists the digest of only one name."""
    async with open_engine(tmp_path, engine, "retagged") as api:
        (info,) = (await list_images(api)).values()
    pulled = info.repo_tags[0]
    assert "original" in pulled and origin_of(info, pulled) is not ImageOrigin.BUILT
    assert not may_build_on(GRANT, HostCopy(msgspec.structs.replace(info, repo_tags=[pulled]), True, ""))


def test_a_migrated_image_keeps_the_digest_of_its_registry():
    info = msgspec.convert(read_image("29.7-containerd-from-28.5-classic", "pulled"), ImageInfo)
    assert registry_digest(info, info.repo_tags[0]) == make_digest(2) != info.id


def test_a_registry_whose_name_has_no_dot_is_recognized():
    """Without its port, the engine takes such a host for an account of Docker Hub."""
    answer = read_image("29.7-containerd", "pulled from Docker Hub")
    info = msgspec.convert(answer | {"RepoDigests": [f"team:5000/app@{answer['Id']}"]}, ImageInfo)
    assert origin_of(info, "team:5000/app:1") is ImageOrigin.PULLED


@pytest.mark.parametrize("engine", [name for name, recording in RECORDINGS.items() if "errors" in recording])
@pytest.mark.parametrize("action", ["resolve", "pull"])
@pytest.mark.parametrize("failure", [Failure.ABSENT, Failure.DENIED, Failure.UNREACHABLE])
def test_the_failures_of_a_registry_are_told_apart(engine, action, failure):
    status, body = read_error(engine, f"{action} {failure.value}")
    assert failure_of(status, body["message"]) is failure_of(0, body["message"]) is failure
