"""What a deployment does in addition for a preview: it creates or renews the preview, and waits for its data."""

from __future__ import annotations

import contextlib
import math
from collections.abc import Iterator

from ..api.answers import Json
from ..api.client import Client, join_path
from ..api.errors import ClientError
from ..api.failover import write_once
from ..api.polling import Tell, poll
from ..api.waits import explain_wait
from ..resources import history
from ..resources.previews import LEVEL, PATH, PreviewTarget, find_preview, make_request
from ..rules.words import format_stamp
from .changes import Plan
from .desired import Desired


class PreviewSteps:
    """The methods raise ClientError."""

    def __init__(self, client: Client, desired: Desired, target: PreviewTarget) -> None:
        self._client, self._target, self._stack = client, target, target["stack"]
        self.project, self.is_new = target["project"], not target["exists"]
        self._request = make_request(target, desired.services.values())
        self.found: Json = {}  # the cluster's last answer

    def request(self, dry_run: bool = False) -> None:
        """Create the preview, or give it a whole lifetime again."""
        self.found = write_once(lambda: self._client.call("POST", PATH, {"dry-run": dry_run}, self._request))

    @contextlib.contextmanager
    def hold_preview(self) -> Iterator[None]:
        """Provide the preview for a deployment. One whose first plan is refused does not count against the limit."""
        self.request()
        try:
            yield
        except ClientError:
            is_removed = False
            with contextlib.suppress(ClientError):  # the first error matters
                found = find_preview(self._client, self._stack)
                is_removed = found is None or found["IsRemoved"]
                if self.is_new and not is_removed and not history.read_history(self._client, self._stack, LEVEL):
                    self._client.delete(join_path(PATH, self._stack))
            if is_removed:
                raise ClientError(f"preview {self._target['branch']} was removed during this deployment") from None
            raise

    def start_seeding(self) -> bool:
        """Let the hosts restore the data while the images are built. Return whether any data was missing."""
        if self.found["IsSeeded"]:
            return False
        self._advance_seeding()  # its errors are those of an earlier deployment
        return True

    def await_seeding(self, tell: Tell) -> None:
        """Wait for the data. Like a build, a restore takes as long as its size needs; the leader ends a lost one."""
        with explain_wait(tell, f"Restoring the backups of {self._target['seed']}."):
            for _waited in poll(math.inf):
                self._advance_seeding()
                for volume, error in self.found["Errors"].items():
                    raise ClientError(f"cannot restore the seed's volume {volume}: {error}", remedy="deploy again")
                if self.found["IsSeeded"]:
                    break
        for volume, time in self.found["Seeded"].items():
            tell(f"Volume {volume} starts with the seed's backup of {format_stamp(time)}.")

    def warn_of_empty_volumes(self, plan: Plan) -> list[str]:
        """Return a warning for each volume that has got nothing from the seed."""
        empty = sorted(plan.volumes - self.found["Seeded"].keys())
        return [f"volume {name} starts empty: {self._target['seed']} backs up no such volume" for name in empty]

    def _advance_seeding(self) -> None:
        self.found = write_once(lambda: self._client.post(join_path(PATH, self._stack, "seed")))
