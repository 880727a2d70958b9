"""Finds the cluster as the docker CLI finds an engine: by an option, a variable or the current context."""

from __future__ import annotations

import hashlib
import json
import os
from dataclasses import dataclass

from ..api.errors import ClientError
from ..resources.registry_logins import find_docker_folder, read_docker_config

ENGINE_SOCKETS = ("/var/run/docker.sock", "/run/docker.sock")
_TLS_FILES = {"--tlscacert": "ca.pem", "--tlscert": "cert.pem", "--tlskey": "key.pem"}


@dataclass(frozen=True)
class Endpoint:
    """A URL. `certificates` is the folder with the TLS files, or "" without TLS. `verify` checks the server's."""

    url: str
    certificates: str = ""
    verify: bool = True

    def find_tls_file(self, name: str) -> str | None:
        """Return the path of a TLS file, if it exists."""
        path = os.path.join(self.certificates, name)
        return path if os.path.exists(path) else None

    def list_docker_options(self) -> list[str]:
        """Return the options that point the docker CLI here."""
        paths = {option: self.find_tls_file(name) for option, name in _TLS_FILES.items()}
        tls = [f"{option}={path}" for option, path in paths.items() if path]
        return [f"--host={self.url}", *(["--tlsverify" if self.verify else "--tls", *tls] if self.certificates else [])]


def find_endpoint(host: str | None, context: str | None) -> Endpoint:
    """Return the endpoint that the options, the environment or the CLI's configuration name. Raises ClientError."""
    host = host or (None if context else os.environ.get("DOCKER_HOST"))
    if host:
        verify = bool(os.environ.get("DOCKER_TLS_VERIFY"))
        has_tls = host.startswith("tcp://") and (verify or os.environ.get("DOCKER_TLS"))
        return Endpoint(host, (os.environ.get("DOCKER_CERT_PATH") or find_docker_folder()) if has_tls else "", verify)
    name = context or os.environ.get("DOCKER_CONTEXT") or read_docker_config().get("currentContext") or "default"
    return Endpoint(f"unix://{ENGINE_SOCKETS[0]}") if name == "default" else _read_context(name)


def _read_context(name: str) -> Endpoint:
    folder, digest = os.path.join(find_docker_folder(), "contexts"), hashlib.sha256(name.encode()).hexdigest()
    try:
        with open(os.path.join(folder, "meta", digest, "meta.json"), encoding="utf-8") as file:
            entry = json.load(file)["Endpoints"]["docker"]
        url = entry["Host"]
    except FileNotFoundError:
        raise ClientError(f"there is no Docker context {name}; `docker context ls` lists them") from None
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise ClientError(f"cannot read the Docker context {name}: {error}") from None
    certificates = os.path.join(folder, "tls", digest, "docker")
    return Endpoint(url, certificates if os.path.isdir(certificates) else "", not entry.get("SkipTLSVerify"))
