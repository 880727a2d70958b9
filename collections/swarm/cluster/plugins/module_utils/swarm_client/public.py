"""The names that docs/how-to/python.md promises. All other modules of the library are internal."""

from __future__ import annotations

import contextlib
import logging
import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

from .api.errors import ClientError
from .compose.finding import NAMES, completed, working_folder
from .compose.nodes import Findings
from .compose.request import Request
from .deploy.changes import Plan
from .deploy.desired import Options
from .deploy.progress import Status
from .deploy.run import Deployment, Outcome
from .project.building import Building
from .project.preparing import check_project_name, load_with_stored, translate_project
from .rules.remedies import advise_commands
from .transport import manager
from .transport.target import find_target

log = logging.getLogger("swarm_client")
Path = str | os.PathLike[str]  # pylint: disable=unsupported-binary-operation


@dataclass(frozen=True)
class Result:
    """A deployment that has succeeded. After a dry run, `changed` says whether a real run would change something."""

    stack: str
    changed: bool
    urls: tuple[str, ...]
    warnings: tuple[str, ...]


@contextlib.contextmanager
def connect(host: str | None = None, *, cluster: str | None = None) -> Iterator[Cluster]:
    """Connect to a manager. Without arguments, it chooses the cluster as `swarm` does. Raises ClientError."""
    _refuse_empty(host=host, cluster=cluster)
    if host and cluster:
        raise ClientError("give either host or cluster, not both")
    with manager.connect(find_target(host, None, cluster)) as reached:
        for text in reached.skipped:
            log.warning("%s", text)
        with contextlib.closing(Cluster(reached)) as connected:
            yield connected


class Cluster:
    """A connection from `connect`. It works until the end of the `with` block."""

    def __init__(self, reached: manager.Manager) -> None:
        self._manager, self._is_closed = reached, False

    def close(self) -> None:
        self._is_closed = True

    def deploy(
        self,
        folder: Path,
        *,
        files: Sequence[Path] = (),
        name: str | None = None,
        variables: Mapping[str, str] | None = None,
        prune: bool = False,
        dry_run: bool = False,
        timeout: int = 300,
    ) -> Result:
        """Build and deploy the Compose project in `folder` as `swarm deploy` does, and wait until it runs. Raises
        ClientError."""
        if self._is_closed:
            raise ClientError("the connection is closed", remedy="deploy inside the `with` block")
        if timeout <= 0:
            raise ClientError("timeout must be above 0")
        client, findings, outcome = self._manager.client, Findings(), Outcome()
        frontend = _Log(self._manager)
        try:
            with advise_commands(), contextlib.closing(frontend.building) as building:
                request = _make_request(folder, files, name, variables or {})
                project = load_with_stored(
                    lambda: client, partial(completed, request, request.folder, (), findings), findings
                )
                desired, origin = translate_project(client, project, building)
                options = Options(prune=prune, timeout=timeout, origin=origin, logins={"with_registry_auth": True})
                deployment = Deployment(client, desired, building.start(desired, options))
                outcome = deployment.outcome
                if dry_run:
                    deployment.preview()
                else:
                    deployment.run(frontend)
        except ValueError as error:  # of the files
            raise ClientError(str(error)) from None
        finally:
            problems = [f"{route['url']}: {text}" for route in outcome.urls for text in route["problems"]]
            warnings = tuple(dict.fromkeys([*findings.warnings, *outcome.warnings, *problems]))
            for text in warnings:
                log.warning("%s", text)
        changed = bool(outcome.plan.changes if dry_run else outcome.done)
        return Result(desired.name, changed, tuple(route["url"] for route in outcome.urls), warnings)


def _refuse_empty(**arguments: Path | None) -> None:
    """Refuse what an unset variable would give. The default might mean another cluster or stack."""
    for name, value in arguments.items():
        if value is not None and not os.fspath(value).strip():
            raise ClientError(f"{name} is empty; check the variable that should give it")


def _make_request(folder: Path, files: Sequence[Path], name: str | None, variables: Mapping[str, str]) -> Request:
    _refuse_empty(folder=folder, name=name)
    check_project_name(name or "")
    if isinstance(files, (str, os.PathLike)):
        raise ClientError("files must be a list of paths")
    if others := [key for key, value in variables.items() if not isinstance(value, str)]:
        raise ClientError(f"these variables must be strings: {', '.join(others)}")
    start = os.path.normpath(os.path.join(working_folder(), folder))
    # The search for files goes upward, so a typo in the folder's name could find another project.
    if not files and not any(os.path.isfile(os.path.join(start, it)) for it in NAMES):
        raise ClientError(
            f"there is no compose.yaml or docker-compose.yml in {start}", remedy="check the folder, or give files"
        )
    sources = [os.path.normpath(os.path.join(start, path)) for path in files]
    return Request(sources, start, name or "", {**os.environ, **variables})


class _Log:
    """The logger as the front end of a deployment and its builds."""

    is_terminal = False

    def __init__(self, reached: manager.Manager) -> None:
        self.building = Building(lambda: reached, self, builder=None, no_build=False)
        self._statuses: dict[str, Status] = {}

    def heading(self, text: str) -> None:
        log.info("%s", text)

    line = heading

    def relay(self, piece: bytes) -> None:
        self.line(piece.decode(errors="replace"))

    def waiting(self, holder: str) -> None:
        log.info("Waiting: %s", holder)

    def planned(self, plan: Plan) -> None:
        for note in plan.notes:
            log.info("%s", note)

    def build(self, digest: str, arguments: list[str]) -> str:
        return self.building.build(digest, arguments)

    def progress(self, statuses: dict[str, Status]) -> None:
        for name, status in statuses.items():
            if status != self._statuses.get(name):
                log.info("%s: %s, %s", name, status.state, status.text)
        self._statuses = statuses
