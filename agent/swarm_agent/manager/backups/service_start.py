"""Checks whether the services of a recovered volume can start. Pure."""

from __future__ import annotations

from swarm_agent.manager.images import locations
from swarm_agent.manager.volumes import records
from swarm_agent.model.volume.volumes import Volume
from swarm_agent.store.view import Reader


def describe_missing_images(view: Reader, volume: Volume) -> list[str]:
    """Return a message for each image of the volume's services that no running host has."""
    return [
        f"service {service.spec.name} cannot start, because no running host has its image {image.reference}; "
        "build it again with swarm deploy"
        for service in records.services_of(view, volume.name)
        for image in locations.missing_images(view, service)
    ]
