# Copyright: swarm.cluster contributors
# GNU General Public License v3.0 or later (see https://www.gnu.org/licenses/gpl-3.0.txt)
# SPDX-License-Identifier: GPL-3.0-or-later
"""Finds, builds and removes the images that a deployment builds on a manager, and reads images' folders.

A build is tagged with the hash of its inputs, so the next run finds it without building. Services are pinned to the
image's id, and other hosts get that image from the cluster.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Iterable
from typing import Any

from ansible_collections.swarm.cluster.plugins.module_utils.client import ApiError, Client, ClientError, Unreachable
from ansible_collections.swarm.cluster.plugins.module_utils.service_values import image_name

Json = dict[str, Any]
Builder = Callable[[str, list[str]], None]
"""Runs `docker` for the build with this digest and these arguments. Raises ClientError."""
BUILD_ENVIRONMENT = {"BUILDX_NO_DEFAULT_ATTESTATIONS": "1"}
"""An attestation holds the time, so with it the same build would get a new id."""


class BuiltImages:
    """The builds of one stack, by digest. `found` has the image of each build that exists."""

    def __init__(self, client: Client, stack: str, builds: dict[str, Json]) -> None:
        self._client = client
        self._repository = f"swarm-build/{stack.lower()}"
        self.builds = builds
        self.found: dict[str, Json] = {}

    def look_up(self, in_use: set[str]) -> None:
        """Find the builds that exist here. One on another manager counts if a service runs it (`in_use` has ids)."""
        for digest, build in self.builds.items():
            image = None if build["always"] else self._inspect(digest) or self._elsewhere(digest, in_use)
            if image:
                self.found[digest] = image

    def missing(self) -> list[str]:
        """Return the digests of the images that must be built."""
        return [digest for digest in self.builds if digest not in self.found]

    def _inspect(self, digest: str) -> Json | None:
        try:
            return dict(self._client.get(f"/images/{self._repository}:{digest}/json"))
        except (ApiError, Unreachable) as error:
            if error.no_cluster or getattr(error, "status", 0) == 404:
                return None
            raise

    def _elsewhere(self, digest: str, in_use: set[str]) -> Json | None:
        hosts = self._client.get("/swarm-agent/v1/images", name=f"{self._repository}:{digest}") if in_use else []
        return next(({"Id": host["ID"]} for host in hosts if host.get("ID") in in_use), None)

    def build(self, builder: Builder, pull: bool) -> None:
        """Build the missing images, and give all local ones their names."""
        for digest in self.missing():
            options = [f"--tag={self._repository}:{digest}", "--force-rm", *(["--pull"] if pull else [])]
            builder(digest, ["build", *options, *self.builds[digest]["arguments"]])
            self.found[digest] = self._client.get(f"/images/{self._repository}:{digest}/json")
        for digest, image in self.found.items():
            for name in map(image_name, self.builds[digest]["tags"] if "RepoTags" in image else ()):
                if name not in image["RepoTags"]:
                    repository, _colon, tag = name.rpartition(":")
                    self._client.post(f"/images/{image['Id']}/tag", repo=repository, tag=tag)

    def remove_old(self, in_use: Iterable[str]) -> None:
        """Remove this stack's older builds, except the images with these ids."""
        kept = {*in_use, *(image["Id"] for image in self.found.values())}
        for image in self._client.get("/images/json", filters={"reference": {self._repository: True}}):
            for tag in image.get("RepoTags") or [] if image["Id"] not in kept else ():
                if tag.startswith(f"{self._repository}:"):
                    with contextlib.suppress(ApiError):  # a stopped task still has it; a later run removes it
                        self._client.delete(f"/images/{tag}")


def declared_folders(client: Client, image: str) -> list[str] | None:
    """The folders that an image declares with VOLUME; None if no host has the image."""
    hosts = client.get("/swarm-agent/v1/images", name=image)
    found = [host["Volumes"] for host in hosts if "Volumes" in host]
    return sorted({folder for folders in found for folder in folders}) if found else None


def pull_image(client: Client, image: str) -> None:
    """Pull an image to the manager. Raises ClientError."""
    for line in client.call("POST", "/images/create", {"fromImage": image}, raw=True).splitlines():
        if line.strip() and (error := json.loads(line).get("error")):
            raise ClientError(error)
