"""`swarm deploy`: reads the project, prints the plan, builds, applies, and prints the addresses."""

from __future__ import annotations

import argparse
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from functools import cache

from ansible_collections.swarm.cluster.plugins.module_utils.client import ClientError
from ansible_collections.swarm.cluster.plugins.module_utils.deployment.changes import Plan
from ansible_collections.swarm.cluster.plugins.module_utils.deployment.desired import Desired, Options
from ansible_collections.swarm.cluster.plugins.module_utils.deployment.images import BUILD_ENVIRONMENT
from ansible_collections.swarm.cluster.plugins.module_utils.deployment.progress import Status
from ansible_collections.swarm.cluster.plugins.module_utils.deployment.project_folders import shown
from ansible_collections.swarm.cluster.plugins.module_utils.deployment.run import Deployment, recall_folders
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.builds import Build
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.finding import completed
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.nodes import ComposeError, Findings
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.project import Request, load, read_local
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.translation import translate

from .connection import Connection, connect
from .endpoint import Endpoint, find_endpoint
from .output import Output
from .plan_text import address_lines, folder_lines, plan_lines, unread_lines


def deploy(options: argparse.Namespace, output: Output) -> None:
    """Run the command. Raises ClientError and ValueError."""
    with ExitStack() as opened:
        # Most errors in the files are found without a login.
        client = cache(lambda: opened.enter_context(connect(find_endpoint(options.host, options.context))))
        desired, builds = _read(options, output, client)
        deployment = Deployment(client(), desired, _options(options))
        outcome = deployment.outcome
        terminal = _Terminal(output, client(), desired, builds, outcome.warnings)
        opened.callback(output.warn, outcome.warnings)
        if options.dry_run:
            terminal.planned(deployment.preview())
            output.diff(unread_lines(outcome.plan.unread))
            return
        deployment.run(terminal)
    output.heading(f"Stack {desired.name} is running")
    output.diff(address_lines(outcome.addresses, outcome.urls, desired.name))


def _read(
    options: argparse.Namespace, output: Output, client: Callable[[], Connection]
) -> tuple[Desired, dict[str, Build]]:
    if not re.fullmatch(r"([a-z0-9][a-z0-9_-]*)?", options.project_name):
        raise ComposeError("a project's name may have only lower-case letters, digits, hyphens and underscores")
    folder = os.path.abspath(options.project_directory) if options.project_directory else ""
    files = [os.path.abspath(path) for path in options.file]
    request = Request(files, folder, options.project_name, dict(os.environ), options.profile)
    if "-" in options.file:
        piped, text = os.path.abspath("-"), sys.stdin.buffer.read()
        request = replace(request, read=lambda path: text if path == piped else read_local(path))
    findings = Findings()
    try:
        project = load(completed(request, os.getcwd(), options.env_file, findings), findings)
        found = translate(project, lambda: recall_folders(client(), project.name))
        return Desired(project.name, contents=found.contents, **found.desired), found.builds
    finally:
        output.warn(findings.warnings)


def _options(options: argparse.Namespace) -> Options:
    return Options(
        prune=options.prune,
        resolve_image="always" if options.pull else "changed",
        rebuild=options.build or options.pull,
        pull_bases=options.pull,
        timeout=options.timeout,
        logins={"with_registry_auth": not options.no_registry_auth},
    )


@dataclass
class _Terminal:
    """The command as a deployment's frontend."""

    output: Output
    client: Connection
    desired: Desired
    builds: dict[str, Build]
    warnings: list[str]
    plans: list[Plan] = field(default_factory=list)

    def waiting(self, holder: str) -> None:
        self.output.heading(f"Waiting: {holder}")

    def planned(self, plan: Plan) -> None:
        self.output.warn(self.warnings)
        if not self.plans:
            self.output.heading(f"Stack {self.desired.name} on {self.client.path}")
            self.output.diff(plan_lines(plan))
        told = [entry for earlier in self.plans for entry in earlier.kept_folders]
        self.output.diff(folder_lines([entry for entry in plan.kept_folders if entry not in told]))
        self.plans.append(plan)

    def build(self, digest: str, arguments: list[str]) -> None:
        recipe = self.desired.builds[digest]
        subject = shown(recipe["folder"]) if recipe["folder"] else recipe["tags"][0]
        self.output.heading(f"{'Sending' if recipe['folder'] else 'Building'} {subject}")
        _build(subject, self.builds[digest], arguments, self.client.endpoint)

    def progress(self, statuses: dict[str, Status]) -> None:
        self.output.progress(statuses)


def _build(image: str, build: Build, arguments: list[str], endpoint: Endpoint) -> None:
    """Run the docker CLI, which brings BuildKit, the user's logins and its own display of the progress."""
    inherited = {name: value for name, value in os.environ.items() if name not in Endpoint.VARIABLES}
    environment = {**inherited, **build.environment, **BUILD_ENVIRONMENT}
    with tempfile.TemporaryFile() as archive:
        try:
            if build.context:
                build.context.pack(archive)
        except OSError as error:
            raise ClientError(f"cannot pack the files of {image}: {error}") from None
        archive.seek(0)
        try:
            done = subprocess.run(["docker", *endpoint.options(), *arguments], stdin=archive, env=environment)
        except FileNotFoundError:
            raise ClientError(f"building {image} needs the docker CLI on this machine; install it") from None
    if done.returncode:
        raise ClientError(f"the build of {image} failed; no service was changed")
