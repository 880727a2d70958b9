"""This machine's engine as a deployment's builder, through the docker CLI. Everything here raises ClientError."""

from __future__ import annotations

import contextlib
import json
import os
import secrets
import subprocess
import tempfile
from collections.abc import Callable, Collection, Iterator
from functools import cached_property
from typing import IO, cast

from ..api.answers import Json
from ..api.client import SOCKET
from ..api.errors import ClientError
from ..compose.builds import Build
from ..deploy.desired import Recipe
from ..deploy.image.build_script import BUILDER_PROBE, request_buildkit
from ..deploy.image.images import BUILD_ENVIRONMENT, build_command, require_own_bases
from .build_cli import copy_context, pack_context, uses_buildkit

VARIABLE = "SWARM_LOCAL_ENGINE"
"""A URL, or the name of a Docker context."""
ENDPOINT_VARIABLES = ("DOCKER_HOST", "DOCKER_CONTEXT", "DOCKER_TLS", "DOCKER_TLS_VERIFY")
TAR_HEADERS = 8_000_000
"""Bytes by which a layer's archive may exceed twice the size of its files: enough for several thousand empty files."""

RunBuild = Callable[[str, list[str], dict[str, str]], object]
"""Runs the build of the named image: a command, with its environment."""
Present = Callable[[list[str]], int]
"""How many of these layers the cluster has."""


def strip_endpoint_variables() -> dict[str, str]:
    """Return the environment without the variables that point the docker CLI at an engine."""
    return {name: value for name, value in os.environ.items() if name not in ENDPOINT_VARIABLES}


def _run_docker(environment: dict[str, str], *arguments: str, output: IO[bytes] | None = None) -> str:
    try:
        done = subprocess.run(
            ["docker", *arguments],
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output or subprocess.PIPE,
            stderr=subprocess.PIPE,
            check=False,
        )
    except FileNotFoundError:
        raise ClientError("this machine has no docker CLI; install it") from None
    if done.returncode:
        raise ClientError(done.stderr.decode(errors="replace").strip())
    return (done.stdout or b"").decode(errors="replace").strip()


class LocalEngine:
    """This machine's engine, found at its first use. `cluster` has the managers' URLs, which do not count as local."""

    def __init__(self, cluster: Collection[str] = ()) -> None:
        self._cluster = cluster

    @cached_property
    def environment(self) -> dict[str, str]:
        """Return the environment that points the docker CLI at the engine, after checking that the engine answers."""
        environment = self._find_environment()
        try:
            _run_docker(environment, "version")
        except ClientError as error:
            raise ClientError(f"cannot use this machine's engine: {error}\nStart it, or set {VARIABLE}.") from None
        return environment

    def _find_environment(self) -> dict[str, str]:
        plain = strip_endpoint_variables()
        if os.environ.get(VARIABLE) == "":
            raise ClientError(f"{VARIABLE} is empty; set it to an engine's URL or a Docker context, or unset it")
        if named := os.environ.get(VARIABLE):
            tls = {name: value for name, value in os.environ.items() if name.startswith("DOCKER_TLS")}
            variable = "DOCKER_HOST" if "://" in named else "DOCKER_CONTEXT"
            return {**plain, **(tls if named.startswith("tcp://") else {}), variable: named}
        for environment in (dict(os.environ), plain):
            url = _run_docker(environment, "context", "inspect", "--format={{.Endpoints.docker.Host}}")
            if url not in self._cluster and not url.startswith("ssh://") and not url.endswith(SOCKET):
                return environment
        return {**plain, "DOCKER_CONTEXT": "default"}

    def run_docker(self, *arguments: str, output: IO[bytes] | None = None) -> str:
        """Run the docker CLI. Returns what it prints, unless that goes to `output`."""
        return _run_docker(self.environment, *arguments, output=output)

    def read_platform(self) -> str:
        """Return a name such as linux/arm64, or "" if the engine does not answer. A build reports that error."""
        try:
            return self.run_docker("version", "--format={{.Server.Os}}/{{.Server.Arch}}")
        except ClientError:
            return ""

    def inspect_image(self, name: str) -> Json | None:
        """Return the image of this name."""
        environment = self.environment
        try:
            return dict(json.loads(_run_docker(environment, "image", "inspect", "--", name))[0])
        except ClientError as error:
            if "no such image" in str(error).lower():
                return None
            raise

    def estimate_layer_limit(self, image: str, count: int) -> int:
        """Return a size in bytes that none of the image's highest `count` layers is likely to exceed."""
        steps = self.run_docker("history", "--human=false", "--format={{.Size}}", image).split()  # the last step first
        sizes = [int(size) for size in steps if size != "0"]
        return 2 * max(sizes[:count], default=0) + TAR_HEADERS

    @contextlib.contextmanager
    def save_image(self, image: str, limit: int | None) -> Iterator[IO[bytes]]:
        """Yield the output of `docker save` as a temporary file, without its files of more than `limit` bytes."""
        with tempfile.TemporaryFile() as file:
            if limit is None:
                self.run_docker("save", image, output=file)
            else:
                self._save_small_files(image, file, limit)
            file.seek(0)
            yield file

    def _save_small_files(self, image: str, file: IO[bytes], limit: int) -> None:
        import tarfile

        from .builder_archive import copy_small_files

        command, nothing = ["docker", "save", image], subprocess.DEVNULL
        with subprocess.Popen(
            command, env=self.environment, stdin=nothing, stdout=subprocess.PIPE, stderr=nothing
        ) as cli:
            archive = cast("IO[bytes]", cli.stdout)
            try:
                copy_small_files(archive, file, limit)
            except tarfile.TarError as error:
                raise ClientError(f"cannot read the output of docker save: {error}") from None
            archive.read()
        if cli.returncode:
            raise ClientError(f"docker save failed with exit code {cli.returncode}")


class LocalBuilder:
    """Makes the uploads of a project's builds, which are by digest."""

    def __init__(
        self, engine: LocalEngine, recipes: dict[str, Recipe], builds: dict[str, Build], run: RunBuild, pull: bool
    ) -> None:
        self._engine, self._recipes, self._builds, self._run, self._pull = engine, recipes, builds, run, pull
        self._ids = {digest: recipe["taken"]["id"] for digest, recipe in recipes.items() if "taken" in recipe}

    @contextlib.contextmanager
    def pack_upload(self, digest: str, present: Present) -> Iterator[IO[bytes]]:
        """Yield a build's upload as a named temporary file. A folder needs no engine."""
        # These are slow to load, and most deployments send nothing.
        import tarfile

        from .builder_archive import write_upload

        recipe = self._recipes[digest]
        subject = recipe["folder"] or recipe["tags"][0]
        with tempfile.NamedTemporaryFile() as upload:
            try:
                if recipe["folder"]:
                    with pack_context(subject, self._builds[digest]) as archive:
                        write_upload(upload, b"", [archive])
                else:
                    self._write_image(self._build_image(digest), present, upload)
            except (OSError, tarfile.TarError) as error:
                raise ClientError(f"cannot pack {subject}: {error}") from None
            yield upload

    def _write_image(self, image: str, present: Present, upload: IO[bytes]) -> None:
        """Write the layers that the cluster lacks. An engine exports only whole images, and may list the layers last.
        So the first attempt skips the base's layers by their size. If it skips too much, the second one keeps all."""
        import tarfile

        from .builder_archive import SavedImage

        layers_json = self._engine.run_docker("image", "inspect", "--format={{json .RootFS.Layers}}", image)
        diff_ids = json.loads(layers_json) or []
        omitted = present(diff_ids)

        def write_layers(limit: int | None) -> None:
            with self._engine.save_image(image, limit) as file, tarfile.open(fileobj=file, mode="r:") as archive:
                saved = SavedImage(archive)
                saved.write(upload, omitted if saved.diff_ids == diff_ids else 0)

        if omitted:
            with contextlib.suppress(ClientError, ValueError):  # `upload` is still empty after these
                write_layers(self._engine.estimate_layer_limit(image, len(diff_ids) - omitted))
                return
        write_layers(None)

    def _build_image(self, digest: str) -> str:
        """Build an image after its bases, and return its id. It gets Compose's names, which another job on this engine
        may take at any time. So a name of its own tells the id."""
        if digest not in self._ids:
            recipe, build, own = self._recipes[digest], self._builds[digest], f"swarm-local:{secrets.token_hex(8)}"
            for base in recipe["bases"]:
                self._build_image(base)
            environment = {**self._engine.environment, **build.environment, **BUILD_ENVIRONMENT}
            environment |= request_buildkit(recipe, environment)
            command = ["docker", *build_command(recipe, [own, *recipe["tags"]], self._pull)]
            has_buildkit = uses_buildkit(["docker", *BUILDER_PROBE], environment)
            with copy_context(recipe, build, command, has_buildkit) as located:
                self._run(recipe["tags"][0], located, environment)
            self._ids[digest] = self._engine.run_docker("image", "inspect", "--format={{.Id}}", own)
            self._engine.run_docker("image", "rm", "--no-prune", own)
            names = [name for base in recipe["bases"] for name in self._recipes[base]["tags"]]
            require_own_bases(names, self._ids.values(), self._engine.inspect_image)
        return self._ids[digest]
