"""What all phases of one deployment share: its inputs, its ways to the cluster and to the user, and its outcome."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Protocol

from ..api.answers import Json
from ..api.client import Client
from ..api.objects import list_services
from ..api.polling import Tell, ignore
from ..api.reading import Access
from ..api.schema import DeploymentBackup, PreviewInfo, Service
from ..resources.service import Services
from ..rules.findings import Consent, Finding
from .changes import Change, Plan
from .desired import Desired, Options
from .image.images import BuiltImages
from .progress import Status
from .rollout.takeover import Takeover
from .state import make_stack_filter


class Frontend(Protocol):
    """The command or the module."""

    def show_lock_holder(self, holder: str) -> None:
        """Report that another deployment has the lock."""

    def show_plan(self, plan: Plan) -> None:
        """Show the plan. Called before any change, and again after new images have been read."""

    def build_image(self, digest: str, arguments: list[str]) -> str | None:
        """Build an image, as images.Builder describes."""

    def show_progress(self, statuses: dict[str, Status]) -> None:
        """Show the status of all services, by their names in the file. Called several times a second."""


@dataclass
class Outcome:
    """What a deployment has done and seen so far, also if it fails."""

    plan: Plan = field(default_factory=Plan)
    done: list[Change] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    statuses: dict[str, Status] = field(default_factory=dict)
    addresses: list[Json] = field(default_factory=list)
    urls: list[Json] = field(default_factory=list)
    backups: list[DeploymentBackup] = field(default_factory=list)
    is_first: bool = False  # the history has no earlier success
    allowed: list[Finding] = field(default_factory=list)  # also those of earlier plans
    preview: PreviewInfo | None = None

    @property
    def findings(self) -> list[Finding]:
        """Return the findings of the last plan, and all that were allowed."""
        return list(dict.fromkeys([*self.allowed, *self.plan.findings]))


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
        self.takeover = Takeover(self.client, self.images)

    def list_own_services(self) -> list[Service]:
        """Return the stack's services as they are now. Raises ClientError."""
        return list_services(self.client, filters=make_stack_filter(self.desired.name))
