"""Short and full forms of image references."""

import pytest

from swarm_agent.images.references import full_name, image_reference, is_digest, registry_host


@pytest.mark.parametrize(
    ("image", "reference"),
    [
        ("alpine", "alpine:latest"),
        ("docker.io/library/alpine:3", "alpine:3"),
        ("docker.io/me/app", "me/app:latest"),
        ("reg.local:5000/app", "reg.local:5000/app:latest"),
        ("reg.local:5000/app:1", "reg.local:5000/app:1"),
        ("app@sha256:abc", "app@sha256:abc"),
        ("app:1@sha256:abc", "app:1@sha256:abc"),
    ],
)
def test_image_references(image: str, reference: str) -> None:
    assert image_reference(image) == reference
    assert is_digest(reference) == ("@" in image)


@pytest.mark.parametrize(
    ("reference", "host"),
    [("alpine:1", "docker.io"), ("me/app:1", "docker.io"), ("localhost/a:1", "localhost"), ("r:5000/a:1", "r:5000")],
)
def test_registry_of_a_reference(reference: str, host: str) -> None:
    assert registry_host(reference) == host


@pytest.mark.parametrize(
    ("short", "path"), [("app:1", "library/app:1"), ("we/app:1", "we/app:1"), ("localhost:5000/app:1", "app:1")]
)
def test_full_names(short: str, path: str) -> None:
    assert full_name(short) == f"{registry_host(short)}/{path}"
    assert image_reference(full_name(short)) == short
