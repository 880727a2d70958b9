"""The builds of a deployment: on the manager, on another host, or on this machine."""

from __future__ import annotations

import contextlib
import os
import select
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import cached_property, partial
from typing import IO, Protocol

from ..api.cli_version import pin_api_version
from ..api.client import Client
from ..api.errors import ClientError, Kind
from ..api.waits import explain_wait
from ..compose.builds import Build
from ..compose.content import Content
from ..compose.translation import Translation
from ..deploy.data.folder_reading import find_folder_base
from ..deploy.data.project_folders import format_folder
from ..deploy.desired import LOCAL, Desired, Options
from ..deploy.image.build_host import name_relayed_cli, open_host_socket
from ..deploy.image.build_script import (
    BUILDER_PROBE,
    HEARTBEAT,
    request_buildkit,
    require_classic_support,
    write_build_script,
)
from ..deploy.image.images import BUILD_ENVIRONMENT, BuildFailed
from ..deploy.image.uploading import count_present_layers, upload_image
from ..rules.words import format_size
from ..transport.manager import Manager
from ..transport.tunnel import Tunnel
from .build_cli import RUN_SCRIPT, copy_context, export_docker_config, pack_context, uses_buildkit
from .build_platform import set_platform
from .build_steps import BuildSteps
from .builder import LocalBuilder, LocalEngine, strip_endpoint_variables
from .builder_taken import use_local_images

Pack = Callable[[bool], contextlib.AbstractContextManager[IO[bytes]]]
"""Makes an upload. With True, the upload has all layers."""


class BuildLog(Protocol):
    """Shows builds. A terminal gets the builder's output as it comes. Any other log gets a line for each slow step,
    and the output only after a failure."""

    @property
    def is_terminal(self) -> bool: ...

    def heading(self, text: str, /) -> None: ...

    def line(self, text: str, /) -> None: ...

    def relay(self, piece: bytes, /) -> None: ...


class Building:
    """Call `apply_options` and `start` before the deployment, and `close` after it. The methods raise ClientError."""

    def __init__(
        self,
        find_manager: Callable[[], Manager],
        output: BuildLog,
        builder: str | None,
        no_build: bool,
        platform: str | None = None,
    ) -> None:
        self._find_manager, self._output = find_manager, output
        self._no_build, self._builder, self._platform = no_build, builder, platform
        self._builds: dict[str, Build] = {}
        self._desired, self._options = Desired(""), Options()
        self._relay = contextlib.ExitStack()
        self._probing, self._has_buildkit = threading.Lock(), dict[tuple[str, ...], bool]()
        if self._builder == "":
            raise ClientError("--builder is empty; check the variable that sets it")
        if self._no_build and self._builder not in (None, LOCAL):
            raise ClientError("--no-build uses this machine's images, so it needs no host to build on")

    @cached_property
    def _engine(self) -> LocalEngine:
        return LocalEngine([endpoint.url for endpoint in self._find_manager().target.endpoints])

    def apply_options(self, found: Translation, stack: str) -> Translation:
        """Return the project with --platform and --no-build applied."""
        self._builds = found.builds
        found = set_platform(found, self._platform, self._no_build)
        return use_local_images(found, stack, self._engine.inspect_image) if self._no_build else found

    def start(self, desired: Desired, options: Options) -> Options:
        """Choose and connect the builder, and return the options that name it."""
        manager, path = self._find_manager(), ""
        uses_key = manager.uses_key
        if uses_key and self._builder not in (None, LOCAL):
            raise ClientError("with an access key, images can only be built on this machine; leave out --builder")
        builder = LOCAL if uses_key or self._no_build else self._builder or ""
        if builder not in ("", LOCAL):
            path = self._relay.enter_context(open_host_socket(manager.client, manager.socket, builder))
        self._desired = desired
        self._options = replace(
            options,
            builder=builder,
            builder_socket=path,
            local_platform=self._engine.read_platform,
            expect_build=self._probe_early,
            uses_key=uses_key,
            origin=replace(options.origin, is_named=options.origin.is_named or uses_key),
        )
        return self._options

    def close(self) -> None:
        self._relay.close()

    def build_image(self, digest: str, arguments: list[str]) -> str:
        """Build or send an image, as images.Builder describes."""
        recipe = self._desired.builds[digest]
        subject = format_folder(recipe["folder"]) if recipe["folder"] else recipe["tags"][0]
        self._output.heading(f"{'Sending' if recipe['folder'] or 'taken' in recipe else 'Building'} {subject}")
        if pack := self._choose_upload(digest):
            self._send_image(digest, pack)
            return ""
        build, path = self._builds[digest], self._options.builder_socket
        engine, settings = self._configure_cli(digest)
        environment = {**strip_endpoint_variables(), **build.environment, **settings}
        command = ["docker", *engine, *arguments]
        if recipe["folder"]:
            with pack_context(subject, build) as archive:
                return self._run_docker(subject, command, environment, archive, is_shown=False)
        has_buildkit = self._probe_cli(engine, settings)
        if not has_buildkit and (login := self._find_login(build)):
            cli = name_relayed_cli(login.remote, self._options.builder) if path else login.docker
            if uses_buildkit(login.wrap_command(["env", *map("=".join, settings.items()), *cli, *BUILDER_PROBE])):
                script = write_build_script([*cli, *arguments], settings, docker_config=export_docker_config())
                with pack_context(subject, build, script) as archive:
                    return self._run_docker(subject, login.wrap_command(RUN_SCRIPT), environment, archive)
            require_classic_support(recipe, "this machine, like that on the manager,")
        with copy_context(recipe, build, command, has_buildkit) as located:
            return self._run_docker(subject, located, environment)

    def _configure_cli(self, digest: str) -> tuple[list[str], dict[str, str]]:
        """Return the options and the variables that the docker CLI needs for a build."""
        path = self._options.builder_socket
        engine = [f"--host=unix://{path}"] if path else self._find_manager().list_docker_options()
        settings = BUILD_ENVIRONMENT | pin_api_version(Client(path) if path else self._find_manager().client)
        return engine, settings | request_buildkit(self._desired.builds[digest], os.environ)

    def _probe_cli(self, engine: list[str], settings: dict[str, str]) -> bool:
        """Return whether this machine's CLI uses BuildKit. It is asked once, because it needs a quarter of a second."""
        key = (*engine, *map("=".join, settings.items()))
        with self._probing:
            if key not in self._has_buildkit:
                environment = {**strip_endpoint_variables(), **settings}
                self._has_buildkit[key] = uses_buildkit(["docker", *engine, *BUILDER_PROBE], environment)
            return self._has_buildkit[key]

    def _probe_early(self, digest: str) -> None:
        """Ask the CLI while the cluster checks the plan."""

        def probe() -> None:
            with contextlib.suppress(ClientError, OSError):  # the build asks again, and reports the error
                self._probe_cli(*self._configure_cli(digest))

        if self._options.builder != LOCAL:
            threading.Thread(target=probe, daemon=True).start()

    def _find_login(self, build: Build) -> Tunnel | None:
        """Return the ssh login to the manager, if the CLI there may run this build."""
        wants_classic = os.environ.get("DOCKER_BUILDKIT", "").lower() in ("0", "false")
        return None if wants_classic or build.local else self._find_manager().tunnel

    @cached_property
    def _local(self) -> LocalBuilder:
        return LocalBuilder(
            self._engine, self._desired.builds, self._builds, self._run_docker, self._options.pull_bases
        )

    def _choose_upload(self, digest: str) -> Pack | None:
        """Return what packs a build's upload, or None if a host's engine makes the image."""
        client, stack, build = self._find_manager().client, self._desired.name, self._builds.get(digest)
        content = build.context if build and not self._options.builder_socket else None
        if isinstance(content, Content) and content.is_large:
            from .folder_layers import pack_changes  # slow to load

            if base := find_folder_base(client, stack, self._desired.builds[digest]["folder"]):
                return partial(pack_changes, content, base)
        if self._options.builder != LOCAL:
            return None
        present = partial(count_present_layers, client, stack)
        return lambda is_whole: self._local.pack_upload(digest, (lambda _layers: 0) if is_whole else present)

    def _send_image(self, digest: str, pack: Pack) -> None:
        try:
            self._upload_layers(digest, pack, is_whole=False)
        except ClientError as error:
            if error.kind != Kind.NEEDS_ALL_LAYERS:
                raise
            self._upload_layers(digest, pack, is_whole=True)

    def _upload_layers(self, digest: str, pack: Pack, *, is_whole: bool) -> None:
        with pack(is_whole) as file:
            with explain_wait(self._output.line, "Sending the layers that the cluster lacks."):
                upload_image(self._find_manager().socket, self._desired.name, digest, file)
            self._output.line(f"Sent {format_size(file.tell())}.")

    def _run_docker(
        self,
        subject: str,
        command: list[str],
        environment: dict[str, str],
        stdin: IO[bytes] | None = None,
        is_shown: bool = True,
    ) -> str:
        """Run the docker CLI, which brings BuildKit, the user's logins and its own display of the progress.

        Returns its output, which names the images that the classic builder has left."""
        arguments = [word for build in self._builds.values() for word in build.arguments]
        steps = BuildSteps(word.split("=", 2)[-1] for word in arguments if word.startswith("--build-arg="))
        try:
            code, printed = _relay_command(command, stdin, environment, self._output, steps, is_shown)
        except FileNotFoundError:
            raise ClientError(f"building {subject} needs the docker CLI on this machine; install it") from None
        if code:
            raise BuildFailed(f"the build of {subject} failed; no service was changed", printed)
        return printed


def _read_pieces(stream: IO[bytes] | None) -> Iterator[bytes]:
    """Yield a program's output as it comes, and an empty piece for each silent second."""
    while stream:
        if not select.select([stream], [], [], 1.0)[0]:
            yield b""
        elif piece := os.read(stream.fileno(), 65536):
            yield piece.replace(HEARTBEAT.encode(), b"")
        else:
            return


def _relay_command(
    command: list[str],
    stdin: IO[bytes] | None,
    environment: dict[str, str],
    output: BuildLog,
    steps: BuildSteps,
    is_shown: bool,
) -> tuple[int, str]:
    """Return a command's exit code and output. A terminal shows it at once, and BuildKit draws on standard error.
    A log gets the slow steps, and the rest only if the command does not succeed."""
    printed, code = bytearray(), None
    errors = None if output.is_terminal else subprocess.STDOUT
    with subprocess.Popen(
        command, stdin=stdin or subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors, env=environment
    ) as process:
        try:
            for piece in _read_pieces(process.stdout):
                printed += piece
                if is_shown and output.is_terminal:
                    output.relay(piece)
                elif step := steps.find_slow_step(piece, time.monotonic()):
                    output.line(step)
            code = process.wait()
            return code, printed.decode(errors="replace")
        finally:
            process.kill()
            if code != 0 and not output.is_terminal:
                for line in printed.decode(errors="replace").splitlines():
                    output.line(line)
