"""Which images a key may use: run, mount as content, inspect, pull, or build an upload on. Pure.

A host runs its own copy of an image if it cannot pull it, and finds a pinned one by the digest alone. So a name proves
nothing. A key may use:

* what its stacks already run or keep for a rollback;
* its stacks' builds, which have a tag in swarm-build/STACK. It sets no other name;
* what a registry gives to its own login;
* what an administrator has put on a manager outside any deployment, and the repositories that its grant allows.

`refusal` needs only the name, and the leader applies it to each write. `verdict` needs the hosts' copies, so
api/keyed/images.py applies it before a request goes to the leader.
"""

from __future__ import annotations

import enum
import re
from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from swarm_agent.images.arrivals import PULLED
from swarm_agent.images.origins import ImageOrigin, is_bare, origin_of
from swarm_agent.images.references import ImageInfo, digest_in, image_reference, repository
from swarm_agent.model.image.image_copies import ImageRecord, key_of
from swarm_agent.model.image.images import BUILDS
from swarm_agent.model.objects import Service
from swarm_agent.model.service.depends_on import STACK
from swarm_agent.model.specs import TaskSpec
from swarm_agent.model.stack.access import Grant
from swarm_agent.model.stack.deployments import Deployment
from swarm_agent.model.volume.merged_folders import order_of
from swarm_agent.model.volume.project_folders import images_of
from swarm_agent.store.view import Reader

_PART = r"[A-Za-z0-9][A-Za-z0-9._-]*"
_REFERENCE = re.compile(rf"{_PART}(:[0-9]+)?(/{_PART})*(:\w[\w.-]*)?(@sha256:[0-9a-f]{{64}})?", re.ASCII)
_ID = re.compile(r"sha256|[0-9a-f]{64}")  # as a repository; an engine reads sha256:abc as the start of an id


class ImageVerdict(enum.Enum):
    YES = "yes"
    NO = "no"
    IF_PULLABLE = "if its registry gives it to the key's login"


class HostCopy(NamedTuple):
    """What an engine has under a reference. `way`: how the cluster brought it (images/arrivals.py). That is "" if it
    has not, and None on another host, where it is unknown."""

    info: ImageInfo
    on_manager: bool
    way: str | None = None


def named_by(spec: TaskSpec) -> set[str]:
    """All images that a host may fetch for a task."""
    names = {*images_of(spec), *(order_of(mount).base for mount in spec.container.mounts)}
    return set(map(image_reference, names - {""}))


def used_by(reader: Reader, stacks: Collection[str], *, others: bool = False) -> set[str]:
    """The images of these stacks' services and kept deployments, or of all others. `reader` sees the whole store."""
    found: set[str] = set()
    for service in reader.all(Service):
        if (service.spec.labels.get(STACK) in stacks) != others:
            for spec in filter(None, (service.spec, service.previous_spec)):
                found |= named_by(spec.task_template)
    for deployment in reader.all(Deployment):
        if (deployment.stack in stacks) != others:
            found.update(map(image_reference, deployment.images))
    return found


def is_own(grant: Grant, name: str) -> bool:
    """Whether this is the name of a build of the key's stacks."""
    return repository(name) in (BUILDS + stack for stack in grant.stacks)


def refusal(grant: Grant, reference: str) -> str:
    """Why the key may not use an image of this name; "" if the name does not decide that."""
    name = image_reference(reference)
    if not _REFERENCE.fullmatch(reference) or _ID.fullmatch(repository(name)):
        return f"{reference!r:.200} is not the name of an image"
    if name.startswith(BUILDS) and not is_own(grant, name) and not _is_allowed(grant, name):
        return f"image {name} does not belong to stack {', '.join(grant.stacks)}"
    return ""


def verdict(reader: Reader, grant: Grant, reference: str, copies: Sequence[HostCopy]) -> ImageVerdict:
    """`reference` is normalized, and not among those that the key's stacks use."""
    if refusal(grant, reference):
        return ImageVerdict.NO
    if _is_misnamed(reader, grant, reference, copies):
        # The key can read its stacks' images already. Only the registry can confirm a new name, which others may use.
        is_promoted = digest_in(reference) in map(digest_in, used_by(reader, grant.stacks))
        return ImageVerdict.IF_PULLABLE if is_promoted else ImageVerdict.NO
    if is_own(grant, reference) or _is_allowed(grant, reference):
        return ImageVerdict.YES
    if any(_is_built(copy.info) and not _is_built_for(grant, copy.info) for copy in copies):
        return ImageVerdict.IF_PULLABLE if digest_in(reference) else ImageVerdict.NO
    if any(_is_given(copy, reference) for copy in copies):
        return ImageVerdict.YES
    on_managers = [copy.info for copy in copies if copy.on_manager and copy.way is None]
    if is_bare(reference) and any(_has_name(info, reference) for info in on_managers):
        # That manager may have received another stack's build, from a host that has gone since.
        theirs = {repository(it) for it in used_by(reader, grant.stacks, others=True)}
        if repository(reference) not in theirs:
            return ImageVerdict.YES
    return ImageVerdict.IF_PULLABLE


def may_build_on(grant: Grant, copy: HostCopy) -> bool:
    """Whether an upload may leave out the layers of this host's image."""
    if _is_built(copy.info):
        return _is_built_for(grant, copy.info)
    return any(_is_given(copy, tag) for tag in copy.info.repo_tags or ())


def shown_tags(grant: Grant, tags: Iterable[str]) -> list[str]:
    """Another stack may have the same image under its own names."""
    return [tag for tag in tags if is_own(grant, tag)]


def _is_allowed(grant: Grant, reference: str) -> bool:
    allowed = (entry.removeprefix("image=") for entry in grant.allow if entry.startswith("image="))
    return repository(reference) in (repository(image_reference(name)) for name in allowed)


def _is_built(info: ImageInfo) -> bool:
    return any(tag.startswith(BUILDS) for tag in info.repo_tags or ())


def _is_built_for(grant: Grant, info: ImageInfo) -> bool:
    return bool(shown_tags(grant, info.repo_tags or ()))


def _has_name(info: ImageInfo, reference: str) -> bool:
    return repository(reference) in map(repository, (*(info.repo_tags or ()), *(info.repo_digests or ())))


def _is_misnamed(reader: Reader, grant: Grant, reference: str, copies: Sequence[HostCopy]) -> bool:
    """Whether the digest may be that of an image with another name. A key's own registry would confirm any digest."""
    digest = digest_in(reference)
    if not digest or any(_has_name(copy.info, reference) for copy in copies):
        return False
    if is_own(grant, reference):
        return digest not in map(digest_in, used_by(reader, grant.stacks))
    record = reader.get(ImageRecord, key_of(reference))  # only spares may have it
    return repository(record.reference) != repository(reference) if record is not None else bool(copies)


def _is_given(copy: HostCopy, reference: str) -> bool:
    """Whether this host's copy is public, or was built or loaded here by hand. No private image has a bare name."""
    if not _has_name(copy.info, reference):
        return False
    if is_bare(reference):
        return copy.way in ("", PULLED)
    return copy.way == "" and origin_of(copy.info, reference) is ImageOrigin.BUILT
