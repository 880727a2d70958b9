"""What all phases of one deployment share: its inputs, its ways to the cluster and to the user, and its outcome."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Protocol

from ..api.client import Client
from ..api.objects import list_services
from ..api.polling import Tell, ignore
from ..api.reading import Access
from ..api.schema import Service
from ..resources.service import Services
from ..rules.findings import Consent
from .changes import Plan
from .desired import Desired, Options
from .image.images import BuiltImages
from .outcome import Outcome
from .progress import Status
from .rollout.following import Follower
from .state import make_stack_filter


class Frontend(Protocol):
    """The command or the module."""

    def show_wait(self, other: str) -> None:
        """Report that another release is changing the stack."""

    def show_plan(self, plan: Plan) -> None:
        """Show the plan. Called before any change, and again after new images have been read."""

    def build_image(self, digest: str, arguments: list[str]) -> str | None:
        """Build an image, as images.Builder describes."""

    def show_progress(self, statuses: dict[str, Status]) -> None:
        """Show the status of all services, by their names in the file. Called at least once a second."""


@dataclass
class Deployment:
    """One run. `tell` gets a line for each long wait that is not a service's."""

    client: Client
    desired: Desired
    options: Options
    consent: Consent
    frontend: Frontend
    tell: Tell = ignore
    outcome: Outcome = field(default_factory=Outcome)

    def __post_init__(self) -> None:
        self.access = Access(self.client, self.options.lenient, self.options.timeout)
        self.services = Services(self.client, self.options.lenient, self.options.logins, self.outcome.warnings)
        self.images = BuiltImages(self.client, self.desired, self.options)

    @property
    def follower(self) -> Follower:
        """Return what submits and displays the stack's releases."""
        show, show_wait = self.frontend.show_progress, self.frontend.show_wait
        return Follower(self.client, self.desired.name, self.outcome, show, self.tell, show_wait)

    def list_own_services(self) -> list[Service]:
        """Return the stack's services as they are now. Raises ClientError."""
        return list_services(self.client, filters=make_stack_filter(self.desired.name))
