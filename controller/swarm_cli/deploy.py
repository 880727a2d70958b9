"""`swarm deploy`: reads the project, prints the plan, builds, applies, and prints the addresses."""

from __future__ import annotations

import argparse
import os
import re
import subprocess
import sys
import tempfile
from dataclasses import replace
from types import SimpleNamespace

from ansible_collections.swarm.cluster.plugins.module_utils.client import ClientError
from ansible_collections.swarm.cluster.plugins.module_utils.stack_deployment import Deployment
from ansible_collections.swarm.cluster.plugins.module_utils.stack_images import BUILD_ENVIRONMENT
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.builds import Build
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.finding import completed
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.nodes import ComposeError, Findings
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.project import Request, load, read_local
from ansible_collections.swarm.cluster.plugins.plugin_utils.compose.translation import Translation, translate

from .connection import Connection, connect
from .endpoint import Endpoint, find_endpoint
from .output import Output
from .plan_text import address_lines, folder_lines, plan_lines, unread_lines


def deploy(options: argparse.Namespace, output: Output) -> None:
    """Run the command. Raises ClientError and ValueError."""
    name, project = _read(options, output)
    with connect(find_endpoint(options.host, options.context)) as client:
        deployment = _deployment(name, project, options, client)
        try:
            deployment.plan()
            output.warn(deployment.warnings)
            output.heading(f"Stack {name} on {client.path}")
            output.diff(plan_lines(deployment.actions, deployment.before, deployment.after))
            told = list(deployment.kept_folders)
            output.diff(folder_lines(told))
            if options.dry_run:
                output.diff(unread_lines(deployment.unread_images))
                return

            def replanned() -> None:
                output.diff(folder_lines([entry for entry in deployment.kept_folders if entry not in told]))
                output.warn(deployment.warnings)

            def build(digest: str, arguments: list[str]) -> None:
                image = project.desired["builds"][digest]["tags"][0]
                output.heading(f"Building {image}")
                _build(image, project.builds[digest], arguments, client.endpoint)

            deployment.apply(build, output.progress, options.pull, replanned)
        finally:
            output.warn(deployment.warnings)
    output.heading(f"Stack {name} is running")
    output.diff(address_lines(deployment.addresses, deployment.urls, name))


def _read(options: argparse.Namespace, output: Output) -> tuple[str, Translation]:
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
        return project.name, translate(project)
    finally:
        output.warn(findings.warnings)


def _deployment(name: str, project: Translation, options: argparse.Namespace, client: Connection) -> Deployment:
    for build in project.desired["builds"].values():
        build["always"] = build["always"] or options.build or options.pull
    params = {
        "name": name,
        "desired": project.desired,
        "contents": project.contents,
        "prune": options.prune,
        "resolve_image": "always" if options.pull else "changed",
        "with_registry_auth": not options.no_registry_auth,
        "wait": True,
        "wait_timeout": options.timeout,
    }
    return Deployment(SimpleNamespace(params=params, check_mode=options.dry_run), client)


def _build(image: str, build: Build, arguments: list[str], endpoint: Endpoint) -> None:
    """Run the docker CLI, which brings BuildKit, the user's logins and its own display of the progress."""
    inherited = {name: value for name, value in os.environ.items() if name not in Endpoint.VARIABLES}
    environment = {**inherited, **build.environment, **BUILD_ENVIRONMENT}
    with tempfile.TemporaryFile() as archive:
        try:
            if build.context:
                build.context.pack(archive)
        except OSError as error:
            raise ClientError(f"cannot pack the build context of {image}: {error}") from None
        archive.seek(0)
        try:
            done = subprocess.run(["docker", *endpoint.options(), *arguments], stdin=archive, env=environment)
        except FileNotFoundError:
            raise ClientError(f"building {image} needs the docker CLI on this machine; install it") from None
    if done.returncode:
        raise ClientError(f"the build of {image} failed; no service was changed")
