"""Verifying that layers belong to an image, and choosing the image name for a container."""

from __future__ import annotations

import json

import pytest

from swarm_agent.images.contents import Contents, Layer, check, digest_of, proof
from swarm_agent.images.references import ImageInfo, name_for

LAYERS = [b"lowest", b"highest"]
DIFF_IDS = [digest_of(layer) for layer in LAYERS]
PACKED = [digest_of(b"packed " + layer) for layer in LAYERS]
CONFIGURATION = json.dumps({"rootfs": {"diff_ids": DIFF_IDS}}).encode()
MANIFEST = json.dumps(
    {"config": {"digest": digest_of(CONFIGURATION)}, "layers": [{"digest": digest} for digest in PACKED]}
).encode()
INDEX = json.dumps({"manifests": [{"digest": "sha256:other"}, {"digest": digest_of(MANIFEST)}]}).encode()


def contents(*documents: bytes, digests: list[str] = DIFF_IDS) -> Contents:
    return Contents(list(documents), [Layer(digest, 1) for digest in digests])


def test_the_id_of_a_classic_store_verifies_the_layers() -> None:
    check(digest_of(CONFIGURATION), contents(CONFIGURATION))


def test_the_id_of_a_containerd_store_verifies_compressed_layers() -> None:
    check(digest_of(INDEX), contents(INDEX, MANIFEST, CONFIGURATION, digests=PACKED))
    check(digest_of(MANIFEST), contents(MANIFEST, CONFIGURATION, digests=PACKED))


@pytest.mark.parametrize(
    "wrong", [contents(INDEX, digests=[]), contents(INDEX, MANIFEST, CONFIGURATION, digests=DIFF_IDS)]
)
def test_a_source_cannot_withhold_what_the_manifest_names(wrong: Contents) -> None:
    """Otherwise the engine would store an image that has the right id but cannot run."""
    with pytest.raises(ValueError, match=r"belong|do not lead"):
        check(digest_of(INDEX), wrong)


@pytest.mark.parametrize(
    "wrong",
    [
        contents(CONFIGURATION, digests=[DIFF_IDS[0], digest_of(b"planted")]),
        contents(CONFIGURATION, digests=DIFF_IDS[:1]),
        contents(CONFIGURATION, digests=[*DIFF_IDS, digest_of(b"one more")]),
        contents(CONFIGURATION.replace(b"rootfs", b"rootfS")),
        contents(INDEX, CONFIGURATION),
        contents(),
    ],
)
def test_contents_that_do_not_match_the_image_id_are_refused(wrong: Contents) -> None:
    with pytest.raises(ValueError, match=r"belong|layers|do not lead"):
        check(digest_of(CONFIGURATION), wrong)


@pytest.mark.parametrize("digest", ["/etc/cron.d/x", "sha256:../../x", "sha256:" + "0" * 64 + "/../x", ""])
def test_a_layer_digest_cannot_name_a_path(digest: str) -> None:
    """The author of an image chooses these texts, and the receiver uses them as file names."""
    configuration = json.dumps({"rootfs": {"diff_ids": [digest]}}).encode()
    with pytest.raises(ValueError, match="SHA-256"):
        check(digest_of(configuration), contents(configuration, digests=[digest]))


def test_the_proof_skips_manifests_of_other_platforms() -> None:
    other = json.dumps({"config": {"digest": "sha256:elsewhere"}}).encode()
    index = json.dumps({"manifests": [{"digest": digest_of(other)}, {"digest": digest_of(MANIFEST)}]}).encode()
    documents = {digest_of(one): one for one in (index, other, MANIFEST, CONFIGURATION)}
    assert proof(digest_of(index), digest_of(CONFIGURATION), documents) == [index, MANIFEST, CONFIGURATION]
    with pytest.raises(ValueError, match=rf"{digest_of(other)} .*{digest_of(CONFIGURATION)}"):
        proof(digest_of(other), digest_of(CONFIGURATION), documents)


ID, BUILD = "sha256:" + "1" * 64, "sha256:" + "2" * 64


@pytest.mark.parametrize(
    ("info", "reference", "name"),
    [
        (ImageInfo(ID, ["app:1"]), "app:1", "app:1"),
        (ImageInfo(ID, ["app:1"]), f"app:1@{ID}", "app:1"),
        (ImageInfo(ID, ["app:1-111111111111"]), f"app:1@{ID}", "app:1-111111111111"),
        (ImageInfo(ID, ["other:1"]), f"app:1@{ID}", ID),
        (ImageInfo(ID, []), f"app:1@{ID}", ID),
        (ImageInfo(ID, ["nginx:1"], [f"nginx@{BUILD}"]), f"nginx:1@{BUILD}", f"nginx:1@{BUILD}"),
        (ImageInfo(ID, ["reg.example:5000/a/app:1"]), f"reg.example:5000/a/app:1@{ID}", "reg.example:5000/a/app:1"),
    ],
)
def test_a_container_is_created_from_the_name_that_was_declared(info: ImageInfo, reference: str, name: str) -> None:
    assert name_for(info, reference) == name
