"""Image references, [REGISTRY/]NAME[:TAG][@DIGEST], and the images of the engine that they resolve to.

A service's image is pinned when it is declared: "app:1@sha256:…". The digest is that of a registry, or the id of an
image that was built on the cluster. Engines find a registry image by the whole reference, and a cluster-built image
by the digest alone.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec
from msgspec.structs import replace

from swarm_agent.system.engine import EngineHttp, suppress_refusal

IDENTITY_API = (1, 53)


class PulledFrom(msgspec.Struct, frozen=True, rename="pascal"):
    repository: str = ""


class ImageIdentity(msgspec.Struct, frozen=True, rename="pascal"):
    """What the containerd store knows of an image's origin (API 1.53). A push counts as a pull. The engine omits it
    if it would be empty, and in lists; see `with_identity`."""

    pull: list[PulledFrom] | None = None
    build: list[object] | None = None  # BuildKit's records


class ImageConfig(msgspec.Struct, frozen=True, rename="pascal"):
    volumes: dict[str, object] | None = None
    env: list[str] | None = None


class RootFS(msgspec.Struct, frozen=True, rename="pascal"):
    layers: list[str] | None = None


class ImageInfo(msgspec.Struct, frozen=True, rename="pascal"):
    """GET /images/NAME/json. `size` is bytes."""

    id: str
    repo_tags: list[str] | None = None
    repo_digests: list[str] | None = None
    size: int = 0
    created: str | int = ""  # a timestamp; in image lists, seconds since the epoch
    architecture: str = ""
    os: str = ""
    identity: ImageIdentity | None = None
    config: ImageConfig | None = None
    parent_id: str = ""  # only in image lists
    root_fs: RootFS = msgspec.field(default=RootFS(), name="RootFS")  # not in image lists

    @property
    def is_in_containerd_store(self) -> bool:
        """That store gives each name a registry digest, which is the id. False for an image without a name."""
        return self.id in map(digest_in, self.repo_digests or ())

    def is_in(self, name: str) -> bool:
        """Whether one of its tags is in the repository of this name."""
        return name in map(repository, self.repo_tags or ())

    def shared_layers(self, diff_ids: Sequence[str]) -> int:
        """How many of its lowest layers are these."""
        same = [one == other for one, other in zip(self.root_fs.layers or (), diff_ids, strict=False)]
        return (*same, False).index(False)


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


def repository(reference: str) -> str:
    """The reference without its tag and digest."""
    path, slash, last = reference.partition("@")[0].rpartition("/")
    return path + slash + last.partition(":")[0]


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


async def find(engine: EngineHttp, reference: str) -> ImageInfo | None:
    """The image that the reference resolves to, or None. Raises EngineError."""
    for name in filter(None, (digest_in(reference), reference)):
        with suppress_refusal(400, 404):
            return await engine.get(ImageInfo, f"/images/{name}/json")
    return None


async def with_identity(engine: EngineHttp, info: ImageInfo) -> ImageInfo:
    """Return the result of `find` with an empty identity, if the engine would have reported a pull.

    `engine` must use the engine's newest API version. Raises EngineError."""
    if info.identity is not None or not info.is_in_containerd_store:
        return info
    async with engine.open("GET", "/_ping") as reply:
        version = tuple(int(part) for part in reply.headers.get("Api-Version", "").split(".") if part.isdecimal())
    return replace(info, identity=ImageIdentity()) if version >= IDENTITY_API else info


def name_for(info: ImageInfo, reference: str) -> str:
    """A name that identifies exactly this image and, if possible, makes `docker ps` show the declared name."""
    name, _, digest = reference.partition("@")
    of_registry = digest != info.id and any(one.endswith(digest) for one in info.repo_digests or ())
    if not digest or of_registry:
        return reference
    tags = info.repo_tags or []
    return next((tag for tag in (name, *tags) if tag in tags and tag.startswith(f"{repository(name)}:")), info.id)
