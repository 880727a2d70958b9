"""What a deployment does in addition for a preview: it creates or renews the preview, and waits for its data."""

from __future__ import annotations

import contextlib
import math
import os
from collections.abc import Iterator
from dataclasses import replace

from ..api.client import Client, join_path
from ..api.errors import ApiError, ClientError
from ..api.failover import write_once
from ..api.polling import poll
from ..api.schema import PreviewInfo
from ..api.waits import explain_wait
from ..resources import history
from ..resources.previews import PATH, PreviewTarget, find_preview, find_setup, make_request
from ..rules.words import format_stamp
from .changes import Plan
from .deployment import Deployment
from .outcome import Outcome
from .phases.building import build_and_plan, provide_images
from .phases.planning import Release, plan_release


class PreviewSteps:
    """The methods raise ClientError."""

    def __init__(self, deployment: Deployment, target: PreviewTarget) -> None:
        self._deployment, self._client = deployment, deployment.client
        self._target, self._stack = target, target["stack"]
        self._found: PreviewInfo = {}  # the cluster's last answer

    def plan_new_preview(self) -> Plan:
        """Plan as for a cluster that does not exist yet. The real one knows no such stack until it is created."""
        deployment, outcome = self._deployment, self._deployment.outcome
        if deployment.access.ask("/swarm") and find_setup(self._client, self._target["project"]):
            try:
                self._request_preview(dry_run=True)
            except ApiError as error:
                if error.status != 409 or not deployment.options.lenient:  # an earlier task may raise a limit
                    raise
                outcome.warnings.append(f"the cluster would refuse this now: {error.reason}")
        outcome.warnings.append("the cluster checks the services of a new preview only when it is deployed")
        options = replace(deployment.options, lenient=True, uses_key=False)
        offline = replace(deployment, client=Client(os.devnull), options=options, outcome=Outcome())
        offline.outcome = outcome  # only now, because the warnings of its `services` are about the absent cluster
        return plan_release(offline).plan

    @contextlib.contextmanager
    def hold_preview(self) -> Iterator[None]:
        """Provide the preview for a deployment. One whose first plan is refused does not count against the limit."""
        self._request_preview()
        try:
            yield
        except ClientError:
            is_new, is_removed = not self._target["exists"], False
            with contextlib.suppress(ClientError):  # the first error matters
                found = find_preview(self._client, self._stack)
                is_removed = found is None or found["IsRemoved"]
                if is_new and not is_removed and not history.read_history(self._client, self._stack):
                    self._client.delete(join_path(PATH, self._stack))
            if is_removed:
                raise ClientError(f"preview {self._target['branch']} was removed during this deployment") from None
            raise
        self._deployment.outcome.preview = self._found

    def seed_and_build(self, deployment: Deployment, release: Release) -> Release:
        """The phase "build" of a preview: the hosts restore the seed's data while the images are built."""
        if self._found["IsSeeded"]:
            return build_and_plan(deployment, release)
        self._advance_seeding()  # its errors are those of an earlier deployment
        provide_images(deployment, release)
        self._await_seeding()
        release = plan_release(deployment)
        deployment.outcome.warnings += [
            f"volume {name} starts empty: {self._target['seed']} backs up no such volume"
            for name in sorted(release.plan.volumes - self._found["Seeded"].keys())
        ]
        deployment.frontend.show_plan(release.plan)
        return release

    def _request_preview(self, dry_run: bool = False) -> None:
        """Create the preview, or give it a whole lifetime again."""
        request = make_request(self._target, self._deployment.desired.services.values())
        self._found = write_once(lambda: self._client.call("POST", PATH, {"dry-run": dry_run}, request))

    def _await_seeding(self) -> None:
        """Wait for the data. Like a build, a restore takes as long as its size needs; the leader ends a lost one."""
        tell = self._deployment.tell
        with explain_wait(tell, f"Restoring the backups of {self._target['seed']}."):
            for _waited in poll(math.inf):
                self._advance_seeding()
                for volume, error in self._found["Errors"].items():
                    raise ClientError(f"cannot restore the seed's volume {volume}: {error}", remedy="deploy again")
                if self._found["IsSeeded"]:
                    break
        for volume, time in self._found["Seeded"].items():
            tell(f"Volume {volume} starts with the seed's backup of {format_stamp(time)}.")

    def _advance_seeding(self) -> None:
        self._found = write_once(lambda: self._client.post(join_path(PATH, self._stack, "seed")))
