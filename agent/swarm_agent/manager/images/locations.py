"""Which images the cluster needs, and where those are that no registry has. Pure; it works on every manager."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from swarm_agent.images.references import image_reference
from swarm_agent.model.image.image_copies import LOCAL, ImageRecord, key_of
from swarm_agent.model.image.images import SHARING
from swarm_agent.model.objects import Cluster, Node, Service
from swarm_agent.model.stack.deployments import Deployment
from swarm_agent.model.stack.releases import Release
from swarm_agent.model.volume.project_folders import images_of
from swarm_agent.store.view import Reader


class LocalImage(NamedTuple):
    """An image that no registry has. `node_ids`: the nodes that have it, also if they are down."""

    reference: str
    node_ids: frozenset[str]


def needs_of(user: Service | Deployment | Release | None) -> list[str]:
    """The images that a service, a deployment or a release needs to run or to roll back."""
    if isinstance(user, Service):
        return [image for spec in (user.spec, user.previous_spec) if spec for image in images_of(spec.task_template)]
    return user.images if user is not None else []


def by_key(images: Iterable[str]) -> dict[str, str]:
    return {key_of(reference): reference for reference in map(image_reference, sorted(set(images) - {""}))}


def needed(view: Reader) -> dict[str, str]:
    """A reference of each needed image, by key."""
    users: list[Service | Deployment | Release] = [*view.all(Service), *view.all(Deployment), *view.all(Release)]
    return by_key(image for user in users for image in needs_of(user))


def is_sharing(view: Reader) -> bool:
    return any(cluster.spec.labels.get(SHARING) != "off" for cluster in view.all(Cluster))


def record_of(view: Reader, image: str) -> ImageRecord | None:
    return view.get(ImageRecord, key_of(image_reference(image)))


def ready(view: Reader, node_ids: Iterable[str]) -> list[str]:
    """Those of the nodes that are up, once each."""
    return [it for it in dict.fromkeys(node_ids) if (node := view.get(Node, it)) and node.status.state == "ready"]


def local_images(view: Reader, service: Service) -> list[LocalImage]:
    """The images of the service's spec that no registry has."""
    records = ((image, record_of(view, image)) for image in images_of(service.spec.task_template))
    local = [(image, record) for image, record in records if record is not None and record.origin == LOCAL]
    return [LocalImage(image, frozenset((*record.spares, *record.engines))) for image, record in local]


def missing_images(view: Reader, service: Service) -> list[LocalImage]:
    """Those of `local_images` that no ready node has."""
    return [it for it in local_images(view, service) if not ready(view, it.node_ids)]
