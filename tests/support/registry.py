"""Runs a registry that the hosts reach as registry.lab:5000, and pushes tiny images to it.

It is Debian's docker-registry from the host image, in its own container on the lab's network. It has no TLS, so an
engine must list it in `insecure-registries`. Images are pushed from their archives through the registry's HTTP API, so
an image can be in the registry without being on any host. `private` runs it with a login.
"""

from __future__ import annotations

import base64
import contextlib
import hashlib
import http.client
import json
import time
from collections.abc import Iterator
from pathlib import Path

from ansible_collections.swarm.lab.plugins.module_utils import hosts
from ansible_collections.swarm.lab.plugins.module_utils.command import LabError
from ansible_collections.swarm.lab.plugins.module_utils.engine import docker
from ansible_collections.swarm.lab.plugins.module_utils.identity import (
    REGISTRY_NAME,
    REGISTRY_PORT,
    container_name,
    network_name,
    registry_address,
)
from ansible_collections.swarm.lab.plugins.module_utils.state import Home

from tests.support.tiny import Archive

_START_SECONDS = 30
_MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"
_CONFIG = "application/vnd.docker.container.image.v1+json"
_LAYER = "application/vnd.docker.image.rootfs.diff.tar"
ADDRESS = f"{REGISTRY_NAME}:{REGISTRY_PORT}"
USER, PASSWORD = "lab", "lab-password"
_HTPASSWD = f"{USER}:$2b$04$abcdefghijklmnopqrstuuRmh8HtELSGLRIbn8Tav9ZLLfCC8wwMW"  # bcrypt of PASSWORD
_BASIC = base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
_SERVE = "exec /usr/bin/docker-registry serve /etc/lab/registry.yml"
_LOGIN = (
    f"echo '{_HTPASSWD}' > /tmp/htpasswd; "
    "export REGISTRY_AUTH=htpasswd REGISTRY_AUTH_HTPASSWD_REALM=lab REGISTRY_AUTH_HTPASSWD_PATH=/tmp/htpasswd; "
)


@contextlib.contextmanager
def private(home: Home) -> Iterator[str]:
    """Run an empty registry that admits only `USER`, in place of the open one. Yield its address."""
    stop(home)
    try:
        yield start(home, login=True)
    finally:
        stop(home)


def docker_config(folder: Path) -> Path:
    """Write what `docker login` would into this folder, for DOCKER_CONFIG or `docker --config`. Return the folder."""
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "config.json").write_text(json.dumps({"auths": {ADDRESS: {"auth": _BASIC}}}))
    return folder


def start(home: Home, *, login: bool = False) -> str:
    """Start the registry if necessary and wait until it responds. Return the address that hosts use."""
    with home.locked():
        state = home.load()
        if not state.hosts:
            raise LabError("the lab does not exist: create it with `tests/lab/lab up`")
        arguments = [
            *("--hostname", "registry", "--network", network_name(home.identity)),
            *("--ip", registry_address(state.network), "--entrypoint", "/bin/sh"),
            *(state.image, "-c", _LOGIN + _SERVE if login else _SERVE),
        ]
        name, config = container_name(home.identity, "registry"), hosts.fingerprint(arguments)
        known = hosts.machines(home).get("registry")
        if known and (known.state != "running" or known.config != config):
            docker("rm", "--force", "--volumes", name)
            known = None
        if known is None:
            labels = [*hosts.labels_of(home, "registry"), "--label", f"swarmlab.config={config}"]
            docker("run", "--detach", "--name", name, *labels, *arguments)
        _wait(home)
    return ADDRESS


def stop(home: Home) -> None:
    """Remove the registry and all that is in it."""
    with home.locked():
        if "registry" in hosts.machines(home):
            docker("rm", "--force", "--volumes", container_name(home.identity, "registry"))


def push(home: Home, archive: Archive, name: str = "") -> str:
    """Push an image, under its own name or as `name` ("app:latest"), and return the reference that hosts pull. Raises
    LabError if the registry rejects it."""
    name = name or archive.name
    repository, tag = name.split(":")
    config, layers = archive.members()
    with _connection(home) as connection:
        manifest = {
            "schemaVersion": 2,
            "mediaType": _MANIFEST,
            "config": _upload(connection, repository, config) | {"mediaType": _CONFIG},
            "layers": [_upload(connection, repository, layer) | {"mediaType": _LAYER} for layer in layers],
        }
        headers = {"Content-Type": _MANIFEST}
        _ask(connection, "PUT", f"/v2/{repository}/manifests/{tag}", json.dumps(manifest).encode(), headers)
    return f"{ADDRESS}/{name}"


def _upload(connection: http.client.HTTPConnection, repository: str, content: bytes) -> dict[str, object]:
    digest = f"sha256:{hashlib.sha256(content).hexdigest()}"
    where = _ask(connection, "POST", f"/v2/{repository}/blobs/uploads/").headers["Location"]
    path = where[where.index("/v2/") :]
    headers = {"Content-Type": "application/octet-stream"}
    _ask(connection, "PUT", f"{path}{'&' if '?' in path else '?'}digest={digest}", content, headers)
    return {"digest": digest, "size": len(content)}


def _ask(
    connection: http.client.HTTPConnection,
    method: str,
    path: str,
    body: bytes = b"",
    headers: dict[str, str] | None = None,
) -> http.client.HTTPResponse:
    connection.request(method, path, body, {"Authorization": f"Basic {_BASIC}", **(headers or {})})
    response = connection.getresponse()
    said = response.read()
    if response.status >= 300:
        raise LabError(f"the registry answered {method} {path} with {response.status}: {said.decode(errors='replace')}")
    return response


@contextlib.contextmanager
def _connection(home: Home) -> Iterator[http.client.HTTPConnection]:
    state = home.load()
    if not state.subnet:
        raise LabError("the lab does not exist: create it with `tests/lab/lab up`")
    connection = http.client.HTTPConnection(registry_address(state.network), REGISTRY_PORT, timeout=20)
    try:
        yield connection
    except OSError as error:
        raise LabError(f"the registry does not answer ({error}); start it with `tests/lab/lab registry up`") from error
    finally:
        connection.close()


def _wait(home: Home) -> None:
    deadline = time.monotonic() + _START_SECONDS
    while True:
        try:
            with _connection(home) as connection:
                _ask(connection, "GET", "/v2/")
            return
        except LabError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.1)
