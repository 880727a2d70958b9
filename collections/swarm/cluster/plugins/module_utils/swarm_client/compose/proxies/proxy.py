"""The service that runs a proxy: its ports, networks and files, and what is not understood about it."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path, PurePosixPath

from ..nodes import Node
from .site import Obstacle

MOST_BYTES = 1 << 20  # of a file
WEB_PORTS = ("80", "443")
EVERY_ADDRESS = ("", "0.0.0.0", "::", "[::]")

_HARMLESS_MOUNT = re.compile(r"/etc/(localtime|timezone)|/var/log(/.*)?")
_HARMLESS_VARIABLE = re.compile(r"TZ|DOCKER_HOST")


class Proxy:
    """The one service that has this image.

    `doubts` are the untranslated settings that may restrict access to all its sites. Each proxy's reader adds more.
    """

    def __init__(self, services: Node, image: str) -> None:
        named = re.compile(rf"(.*/)?{image}([:@][^/]*)?")
        found = [service for _name, service in services.items() if named.fullmatch(service.get("image", ""))]
        self.exists = len(found) == 1
        self.service = found[0] if self.exists else services.replace_value({})
        no_proxy = f"a project without exactly one service with the image {image}"
        self.doubts = list(self._find_doubts()) if self.exists else [no_proxy]

    @property
    def public_ports(self) -> set[str]:
        """Return the ports in its container that all clients reach as 80 or 443."""
        if self._is_on_host:
            return set(WEB_PORTS)
        return {str(port.get("target")) for port in self.service["ports"] if _is_public(port)}

    @property
    def _is_on_host(self) -> bool:
        return bool(self.service.get("network_mode") == "host")

    def _find_doubts(self) -> Iterator[str]:
        yield from (f"the proxy's {key}" for key in ("build", "entrypoint", "volumes_from") if self.service[key])
        for port in self.service["ports"]:
            target, published, address = str(port.get("target")), port.get("published"), port.get("host_ip", "")
            if {target, published} & set(WEB_PORTS) and not _is_public(port):
                where = f"as {published or 'any port'}" if address in EVERY_ADDRESS else f"on {address}"
                yield f"the proxy's port {target} {where}"
        if not self.public_ports:
            yield "a proxy that publishes neither 80 nor 443 to all clients"

    def list_doubts(self, site: Node) -> list[str]:
        """Return the untranslated settings that may restrict access to one site."""
        is_apart = self.exists and not self._is_on_host and not _list_networks(site) & _list_networks(self.service)
        return [*self.doubts, *(["a proxy that shares no network with the service"] if is_apart else [])]

    def describe_other_variables(self, harmless: str) -> Iterator[str]:
        """Name the variables that this pattern does not match."""
        for name in self.service.get("environment", {}):
            if not re.fullmatch(harmless, name) and not _HARMLESS_VARIABLE.fullmatch(name):
                yield f"the proxy's variable {name}"

    def list_files(self) -> Iterator[str]:
        """Yield the mounted paths, with the entries of each folder that is on this machine."""
        for target, source in self._map_mounts().items():
            if _HARMLESS_MOUNT.fullmatch(target) or (source and source.name == "docker.sock"):
                continue
            try:
                names = sorted(os.listdir(source)) if source else None
            except OSError:
                names = None
            yield from [target] if names is None else (f"{target}/{name}" for name in names)

    def read_file(self, path: str) -> bytes | None:
        """Read the file at a path in the container; None if no mount has it. Raises Obstacle if that is unknown."""
        mounts, inner = self._map_mounts(), PurePosixPath(path)
        if (target := max(filter(inner.is_relative_to, mounts), key=len, default=None)) is None:
            return None
        unknown = Obstacle(f"the file {path}, which is not on this machine or cannot be read")
        if (source := mounts[target]) is None or not os.path.exists(source):
            raise unknown
        local = source / inner.relative_to(target)
        try:
            if not os.path.lexists(local) and os.access(source, os.X_OK):
                return None
            if not local.is_file() or local.stat().st_size > MOST_BYTES:
                raise unknown
            return local.read_bytes()
        except OSError:
            raise unknown from None

    def _map_mounts(self) -> dict[str, Path | None]:
        """Return this machine's path, or None, for each mounted path in the container."""
        found: dict[str, Path | None] = {}
        for key, folder in (("configs", "/"), ("secrets", "/run/secrets")):
            found |= {os.path.join(folder, it.get("target") or it.get("source", "")): None for it in self.service[key]}
        for mount in self.service["volumes"]:
            source = Path(mount.get("source")) if mount.get("type") == "bind" else None
            found[os.path.normpath(mount.get("target", ""))] = source
        return found


def _is_public(port: Node) -> bool:
    return port.get("published") in WEB_PORTS and port.get("host_ip", "") in EVERY_ADDRESS


def _list_networks(service: Node) -> set[str]:
    return {name for name, _entry in service["networks"].items()} or {"default"}
