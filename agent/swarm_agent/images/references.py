"""The parts of an image reference: [REGISTRY/]NAME[:TAG][@DIGEST]. Pure."""

from __future__ import annotations


def image_reference(image: str) -> str:
    """Normalize a reference as Swarm does: strip the Docker Hub prefix, and add ":latest" without a tag or digest."""
    name = image
    for prefix in ("docker.io/library/", "index.docker.io/library/", "docker.io/", "index.docker.io/"):
        if name.startswith(prefix):
            name = name[len(prefix) :]
            break
    if "@" in name:
        return name
    return name if ":" in name.rpartition("/")[2] else name + ":latest"


def registry_host(reference: str) -> str:
    """The registry that serves a reference: the first part when it looks like a host, else Docker Hub."""
    first, slash, _ = reference.partition("/")
    return first if slash and ("." in first or ":" in first or first == "localhost") else "docker.io"


def is_digest(reference: str) -> bool:
    """True if the reference is pinned to a digest. Its content never changes, so a local copy needs no pull."""
    return "@sha256:" in reference


def digest_in(reference: str) -> str:
    """The digest of a pinned reference, "" without one."""
    return reference.partition("@")[2]


def full_name(reference: str) -> str:
    """The reference with its registry, as containerd stores it."""
    host = registry_host(reference)
    if reference.startswith(f"{host}/"):
        return reference
    return f"{host}/{reference}" if "/" in reference else f"{host}/library/{reference}"
